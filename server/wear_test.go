package server

import (
	"errors"
	"testing"
)

func TestWearOfAllLayers(t *testing.T) { simulate(t, testWearOfAllLayers) }

func testWearOfAllLayers(t *testing.T) {
	m := start(t, newConfig(t))
	m.put("k", "v")
	keeper, release, err := m.backup.NewKeeper()
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	if err := errors.Join(m.store.Defragment(t.Context()), keeper.Once(t.Context())); err != nil {
		t.Fatal(err)
	}
	for _, l := range m.wear.Report(nil).Layers {
		if l.BytesPerDay <= 0 {
			t.Errorf("got %+v, want some bytes", l)
		}
	}
}
