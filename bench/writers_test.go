package main

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"
)

func TestAWriteIncludesItsFailedTries(t *testing.T) {
	var puts atomic.Int64
	address := startFakeMember(t, &fakeMember{put: func() error {
		if puts.Add(1) <= 2 {
			return errors.New("no leader yet")
		}
		return nil
	}})
	w, err := writeLoad{perMember: 1}.start(t.Context(), []string{address})
	mustSucceed(t, err)
	defer w.close()

	waits, err := w.finish(time.Minute)
	if err != nil || len(waits) == 0 || waits[0] < 2*writerRetryPause {
		t.Errorf("finish = %v, %v; want a first write of at least %v", waits, err, 2*writerRetryPause)
	}
}

func TestAnUnansweredWriteIsAFailure(t *testing.T) {
	address := startFakeMember(t, &fakeMember{put: func() error { return errors.New("never") }})
	w, err := busyWrites.start(t.Context(), []string{address})
	mustSucceed(t, err)
	defer w.close()

	if waits, err := w.finish(100 * time.Millisecond); err == nil {
		t.Errorf("finish = %v, want an error", waits)
	}
}
