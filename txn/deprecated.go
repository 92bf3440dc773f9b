package txn

// Roll is the former name of AddRecord.
//
// Deprecated: Use AddRecord.
func (f *Found) Roll(kind string, data []byte) error { return f.AddRecord(kind, data) }
