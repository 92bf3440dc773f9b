package auth

// Given is the former name of NewRulesFrom.
//
// Deprecated: Use NewRulesFrom.
func Given(enabled bool, revision uint64, users map[string]*User, roles map[string]*Role) *Rules {
	return NewRulesFrom(enabled, revision, users, roles)
}
