package wear

// Rate is what is written in a day.
type Rate struct {
	BytesPerDay float64 `json:"bytes_per_day"`
	SyncsPerDay float64 `json:"syncs_per_day"`
}

// Layer is a part of a member that writes to the disk.
type Layer struct {
	Name    string `json:"name"`
	Meaning string `json:"meaning"`
	Rate
}

// Prefix is what the changes of some keys cause in all layers.
type Prefix struct {
	Prefix       []byte  `json:"prefix"` // empty: all others
	WritesPerDay float64 `json:"writes_per_day"`
	Rate
}

// Report is what a member has written in the last day, or since its start, scaled to one day.
type Report struct {
	Seconds  float64  `json:"seconds"` // the measured time
	Total    Rate     `json:"total"`
	Layers   []Layer  `json:"layers"`
	Prefixes []Prefix `json:"prefixes"` // largest first
	Findings []string `json:"findings"` // sentences: what causes most, and what to do
}
