package server

import (
	"context"
	"errors"
	"fmt"
	"testing"
)

func TestFailureDuringASuccessfulStageIsKept(t *testing.T) {
	life, failure := newLifecycle(), errors.New("the disk fails")
	err := life.runStage(t.Context(), func(ctx context.Context) error {
		life.fail(failure)
		<-ctx.Done()
		return nil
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

func TestFailureEndsAStage(t *testing.T) {
	failure := errors.New("the disk fails")
	for want, result := range map[string]func(context.Context) error{
		"the disk fails": context.Context.Err,
		"repair: the disk fails": func(ctx context.Context) error {
			return fmt.Errorf("repair: %w", context.Cause(ctx))
		},
	} {
		life := newLifecycle()
		err := life.runStage(t.Context(), func(ctx context.Context) error {
			life.fail(failure)
			<-ctx.Done()
			return result(ctx)
		})
		if !errors.Is(err, failure) || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
