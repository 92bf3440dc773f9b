package point

import "os"

// OpenFile is os.OpenFile with a point.
func OpenFile(path string, flag int, mode os.FileMode) (*os.File, error) {
	if err := At(path, "open"); err != nil {
		return nil, err
	}
	return os.OpenFile(path, flag, mode)
}

// Rename is os.Rename with a point.
func Rename(from, to string) error {
	if err := At(from, "rename"); err != nil {
		return err
	}
	return os.Rename(from, to)
}

// Remove is os.Remove with a point.
func Remove(path string) error {
	if err := At(path, "remove"); err != nil {
		return err
	}
	return os.Remove(path)
}

// RemoveAll is os.RemoveAll with a point, unless there is nothing to remove.
func RemoveAll(path string) error {
	if _, err := os.Lstat(path); os.IsNotExist(err) {
		return nil
	}
	if err := At(path, "remove"); err != nil {
		return err
	}
	return os.RemoveAll(path)
}

// Write is f.Write with a point.
func Write(f *os.File, data []byte) (int, error) {
	if err := atFile(f, "write"); err != nil {
		return 0, err
	}
	return f.Write(data)
}

// WriteAt is f.WriteAt with a point.
func WriteAt(f *os.File, data []byte, offset int64) (int, error) {
	if err := atFile(f, "write"); err != nil {
		return 0, err
	}
	return f.WriteAt(data, offset)
}

// Extent says what a sync has made durable.
type Extent int

// The extents.
const (
	File       Extent = iota // the bytes of a file, or the names in a directory
	FileSystem               // everything on the file's file system
)

// Sync is f.Sync with a point.
func Sync(f *os.File) error {
	if err := atFile(f, "sync"); err != nil {
		return err
	}
	return Synced(f.Fd(), File, f.Sync())
}

func atFile(f *os.File, operation string) error {
	if f == nil {
		return nil // the operation returns os.ErrInvalid
	}
	return At(f.Name(), operation)
}
