package cmdline

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
	"time"
)

// Amount is the value of a flag for which etcd takes a plain number of bytes, milliseconds or seconds. limpet
// also takes a number with a unit: 4GB, 200ms.
type Amount struct {
	Count int64         // in bytes, or in units
	Unit  time.Duration // the unit of a plain number; 0: bytes
}

// byteUnits has the size of each unit in bytes. Without the B, they are those of Kubernetes' quantities.
var byteUnits = map[string]int64{
	"B": 1, "KB": 1e3, "MB": 1e6, "GB": 1e9, "TB": 1e12,
	"KIB": 1 << 10, "MIB": 1 << 20, "GIB": 1 << 30, "TIB": 1 << 40,
	"K": 1e3, "M": 1e6, "G": 1e9, "T": 1e12,
	"KI": 1 << 10, "MI": 1 << 20, "GI": 1 << 30, "TI": 1 << 40,
}

// Set implements flag.Value.
func (a *Amount) Set(text string) error {
	n, err := a.parse(strings.TrimSpace(text))
	if err != nil || n < 0 && a.Unit > 0 {
		return fmt.Errorf("want %s", a.AllowedValues())
	}
	a.Count = n
	return nil
}

var errAmount = errors.New("no amount")

func (a *Amount) parse(text string) (int64, error) {
	if n, err := strconv.ParseInt(text, 0, 64); err == nil { // base 0, as in package flag
		if a.Unit > 0 && (n > math.MaxInt64/int64(a.Unit) || n < math.MinInt64/int64(a.Unit)) {
			return 0, errAmount
		}
		return n, nil
	}
	if a.Unit > 0 {
		d, err := time.ParseDuration(text)
		if err != nil || d%a.Unit != 0 {
			return 0, errAmount
		}
		return int64(d / a.Unit), nil
	}
	end := strings.LastIndexAny(text, "0123456789.") + 1
	unit, known := byteUnits[strings.ToUpper(strings.TrimSpace(text[end:]))]
	number, ok := new(big.Rat).SetString(text[:end])
	if !known || !ok || strings.Trim(text[:end], "-0123456789.") != "" {
		return 0, errAmount
	}
	number.Mul(number, new(big.Rat).SetInt64(unit))
	// A part of a byte is dropped, as in 1.2GiB. A size is never rounded to 0, which often means the default.
	whole := new(big.Int).Quo(number.Num(), number.Denom())
	if !whole.IsInt64() || !number.IsInt() && (unit == 1 || whole.Sign() == 0) {
		return 0, errAmount
	}
	return whole.Int64(), nil
}

// AllowedValues returns, for error messages, which values the flag takes.
func (a *Amount) AllowedValues() string {
	switch a.Unit {
	case 0:
		return "a whole number of bytes, or a size such as 512MiB or 4GB"
	case time.Millisecond:
		return "a whole number of milliseconds (0 or more), or a duration such as 200ms or 2s"
	}
	return "a whole number of seconds (0 or more), or a duration such as 90s or 10m (for 7 days, write 168h)"
}

// String implements flag.Value. It returns a plain number, which etcd and older releases can read, too.
func (a *Amount) String() string { return strconv.FormatInt(a.Count, 10) }

// Get implements flag.Getter.
func (a *Amount) Get() any { return a.Count }
