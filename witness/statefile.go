package witness

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"os"

	"limpet/safefile"
)

// errDamaged means that a file of the witness does not have what was written to it.
var errDamaged = errors.New("the witness's data is damaged. Empty its data directory and start it again: it joins as a new witness when the boards have a quorum without it")

// stateFormat is the version of all files in the data directory.
const stateFormat = 1

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// stateFile is a small JSON file that is replaced as a whole.
type stateFile struct {
	Format  int             `json:"format"`
	CRC     uint32          `json:"crc"` // CRC-32C of Content
	Content json.RawMessage `json:"content"`
}

func writeStateFile(path string, v any) error {
	content, err := json.Marshal(v)
	if err != nil {
		return err
	}
	data, err := json.Marshal(stateFile{stateFormat, crc32.Checksum(content, castagnoli), content})
	if err != nil {
		return err
	}
	return safefile.Write(path, append(data, '\n'))
}

func readStateFile(path string, v any) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var f stateFile
	err = json.Unmarshal(data, &f)
	if f.Format > stateFormat {
		return fmt.Errorf("%s has format %d, this program knows %d: upgrade limpet", path, f.Format, stateFormat)
	}
	if err != nil || f.CRC != crc32.Checksum(f.Content, castagnoli) || json.Unmarshal(f.Content, v) != nil {
		return fmt.Errorf("%s: %w", path, errDamaged)
	}
	return nil
}
