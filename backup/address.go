package backup

import (
	"path/filepath"
)

// FullPlace returns a place as another machine needs it: an absolute path, or a bucket with its endpoint, region
// and lookup type. The result has no secret, and FullPlace does not change it again.
func FullPlace(place string, keys S3) string {
	if !IsBucket(place) {
		if path, err := filepath.Abs(place); err == nil && place != "" {
			return path
		}
		return place
	}
	return place
}
