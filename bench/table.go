package main

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// noValue fills a cell without a value.
const noValue = "–"

// mainTable returns the table of the metrics that are not secondary: the figures of all sides, the ratio of
// limpet's to etcd's, and the verdict.
func mainTable(rows []*row, sides []string, rec *recorder) string {
	var metrics []metric
	for _, r := range rows {
		if r.tables == nil {
			metrics = append(metrics, r.metrics...)
		}
	}
	return verdictTable(metrics, sides, "etcd", rec)
}

// verdictTable is like mainTable, but compares limpet with the side base.
func verdictTable(metrics []metric, sides []string, base string, rec *recorder) string {
	head := append([]string{"row"}, sides...)
	t := [][]string{append(head, "limpet/"+base, "floor", "aim", "verdict")}
	for _, m := range metrics {
		if m.secondary {
			continue
		}
		line := []string{label(m)}
		for _, s := range sides {
			line = append(line, formatValues(rec.values[cell{m.id, s}]))
		}
		limpet, other := rec.values[cell{m.id, "limpet"}], rec.values[cell{m.id, base}]
		t = append(t, append(line, formatRatio(limpet, other), formatLimit(m, m.floor), formatLimit(m, m.aim),
			verdict(m, limpet, other)))
	}
	if len(t) == 1 {
		return ""
	}
	return markdown(t)
}

// plainTable returns a table without verdicts, of either the secondary metrics or the others. It is empty if
// there are none.
func plainTable(rows []*row, sides []string, rec *recorder, secondary bool) string {
	head := append([]string{"row"}, sides...)
	t := [][]string{append(head, "limpet/etcd")}
	for _, r := range rows {
		for _, m := range r.metrics {
			if m.secondary != secondary || r.tables != nil {
				continue
			}
			line := []string{label(m)}
			for _, s := range sides {
				line = append(line, formatValues(rec.values[cell{m.id, s}]))
			}
			t = append(t, append(line, formatRatio(rec.values[cell{m.id, "limpet"}], rec.values[cell{m.id, "etcd"}])))
		}
	}
	if len(t) == 1 {
		return ""
	}
	return markdown(t)
}

// label returns the title of a metric with its unit. An arrow marks costs.
func label(m metric) string {
	text := m.title
	if m.isCost {
		text = "↓ " + text
	}
	if m.unit == "/s" {
		return text + " (1/s)"
	}
	return fmt.Sprintf("%s (%s)", text, m.unit)
}

// formatValues returns the median and the range of values.
func formatValues(values []float64) string {
	s := spreadOf(values)
	switch {
	case s.n == 0:
		return noValue
	case formatNumber(s.min) == formatNumber(s.max):
		return formatNumber(s.median)
	}
	return fmt.Sprintf("%s (%s–%s)", formatNumber(s.median), formatNumber(s.min), formatNumber(s.max))
}

// formatRatio returns the ratio of the medians, and the range of the ratios of single rounds.
func formatRatio(a, b []float64) string {
	ratio, ok := medianRatio(a, b)
	if !ok {
		return noValue
	}
	if each := spreadOf(ratios(a, b)); each.n > 1 {
		return fmt.Sprintf("%s× (%s–%s)", formatFactor(ratio), formatFactor(each.min), formatFactor(each.max))
	}
	return formatFactor(ratio) + "×"
}

// formatFactor returns a ratio with two decimals, or with three if it is below 0.01.
func formatFactor(ratio float64) string {
	if ratio < 0.01 {
		return fmt.Sprintf("%.3f", ratio)
	}
	return fmt.Sprintf("%.2f", ratio)
}

// medianRatio returns the ratio of the medians of a and b. ok is false if one of them is missing, or the
// median of b is 0.
func medianRatio(a, b []float64) (float64, bool) {
	over, under := spreadOf(a), spreadOf(b)
	if over.n == 0 || under.n == 0 || under.median == 0 {
		return 0, false
	}
	return over.median / under.median, true
}

// formatLimit returns a floor or an aim with its unit and the sign for its direction.
func formatLimit(m metric, value float64) string {
	text := strconv.FormatFloat(value, 'f', -1, 64)
	switch {
	case m.floor == 0:
		return noValue
	case m.absolute:
		return "≤ " + text + " " + m.unit
	case m.isCost:
		return "≤ " + text + "×"
	}
	return "≥ " + text + "×"
}

const floorMet, aimMet = "met", "met, aim too"

// verdict says whether limpet's figure reaches the floor and the aim.
func verdict(m metric, limpet, etcd []float64) string {
	if m.floor == 0 || len(limpet) == 0 {
		return noValue
	}
	value := spreadOf(limpet).median
	if !m.absolute {
		var ok bool
		if value, ok = medianRatio(limpet, etcd); !ok {
			return noValue
		}
	}
	switch {
	case m.reaches(value, m.aim):
		return aimMet
	case m.reaches(value, m.floor):
		return floorMet
	}
	return "**below**"
}

// formatNumber returns a number with about three digits. Groups of three digits are separated.
func formatNumber(v float64) string {
	switch a := math.Abs(v); {
	case a >= 99.95:
		return groupThousands(int64(math.Round(v)))
	case a >= 9.995:
		return strconv.FormatFloat(v, 'f', 1, 64)
	case a >= 0.9995 || v == 0:
		return strconv.FormatFloat(v, 'f', 2, 64)
	}
	return strconv.FormatFloat(v, 'f', 3, 64)
}

// groupThousands puts a narrow space (U+202F) between groups of three digits.
func groupThousands(n int64) string {
	digits := strconv.FormatInt(n, 10)
	sign := ""
	if n < 0 {
		sign, digits = "-", digits[1:]
	}
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "\u202f" + digits[i:]
	}
	return sign + digits
}

// markdown returns a Markdown table. The first line is its head.
func markdown(lines [][]string) string {
	var b strings.Builder
	for i, line := range lines {
		b.WriteString("| " + strings.Join(line, " | ") + " |\n")
		if i == 0 {
			b.WriteString("|---" + strings.Repeat("|---:", len(line)-1) + "|\n")
		}
	}
	return b.String()
}
