package server

import (
	"context"
	"errors"
	"testing"
)

func TestFailureDuringASuccessfulStageIsKept(t *testing.T) {
	life, failure := newLifecycle(), errors.New("the disk fails")
	_, err := runUntilFailure(t.Context(), life, func(ctx context.Context) (struct{}, error) {
		life.fail(failure)
		<-ctx.Done()
		return struct{}{}, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	select {
	case got := <-life.failed:
		if got != failure {
			t.Errorf("got the failure %v, want %v", got, failure)
		}
	default:
		t.Error("the failure was dropped: the member would go on")
	}
}
