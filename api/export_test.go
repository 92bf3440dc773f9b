package api

// PlacedCalls returns how many calls the members of this process have handled in place.
func PlacedCalls() int64 { return placedCalls.Load() }
