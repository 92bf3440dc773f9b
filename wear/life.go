package wear

import (
	"fmt"
	"math"
)

// DefaultEndurance is what a card of 32 GB can write if its cells last 1000 cycles, in bytes.
const DefaultEndurance = 32_000_000_000_000

// amplification is how much more a card is assumed to write than it gets. No card tells its own.
const amplification = 10

// LifeAssumptions tells users what LifeText assumes.
const LifeAssumptions = "This is a rough guess: it assumes that nothing else writes to the card, and that the card writes 10 bytes " +
	"to its cells for each byte that it gets. Cheap cards can be ten times worse, and SSDs are better."

// LifeDays returns how many days a card lasts at this rate, or +Inf if nothing was written.
func (r *Report) LifeDays(enduranceBytes int64) float64 {
	if r.Total.BytesPerDay <= 0 {
		return math.Inf(1)
	}
	return float64(enduranceBytes) / (r.Total.BytesPerDay * amplification)
}

// LifeText returns how long a card lasts at this rate, such as "about 12 years".
func (r *Report) LifeText(enduranceBytes int64) string {
	const year = 365.25
	switch days := r.LifeDays(enduranceBytes); {
	case days > 30*year:
		return "more than 30 years"
	case days >= 2*year:
		return fmt.Sprintf("about %.0f years", days/year)
	case days >= 60:
		return fmt.Sprintf("about %.0f months", days/year*12)
	case days >= 2:
		return fmt.Sprintf("about %.0f days", days)
	}
	return "less than 2 days"
}
