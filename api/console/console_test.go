package console

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"limpet/cluster/report"
	"limpet/internal/disks"
	"limpet/internal/finding"
	"limpet/internal/linediff"
	"limpet/raftfsm/auth"
	"limpet/raftfsm/txn"
	"limpet/test/testbed/testtime"
)

func FuzzKeyText(f *testing.F) {
	for _, key := range []string{"a/b", "\xff\x00\r\n", `\x41\\x\x#1`, "\\\x01", "\u202egnp.exe", "end  ", "\ufffd"} {
		f.Add(key)
	}
	f.Fuzz(func(t *testing.T, key string) {
		text := escapeKey(key)
		if unescapeKey(text) != key || !utf8.ValidString(text) || strings.Contains(text, longKeyMark) || strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }) {
			t.Errorf("%q is shown as %q, and read as %q", key, text, unescapeKey(text))
		}
	})
}

// FuzzValue checks that each value can be shown in all its formats, and survives a form.
func FuzzValue(f *testing.F) {
	for _, v := range []string{"", "a\nb\n", "a\r\nb", "a\r\nb\n", "\r", "\x00\xff", `{"a":[1e400,null,"",{}],"a":"\n x"}`, "k8s\x00", "k8s:enc:aescbc:", `{"apiVersion":"v1","kind":"Secret","metadata":null}`} {
		f.Add([]byte(v))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		v := &valueView{Value: newValue("k", raw, viewOptions{})}
		for _, v.Format = range v.Value.Formats {
			if err := v.setLines(); err != nil {
				t.Errorf("as %s: %v", v.Format, err)
			}
		}
		if _, err := compare("k", raw[:len(raw)/2], raw, viewOptions{}); err != nil {
			t.Error(err)
		}
		text, encoding := encodeForForm(raw)
		sent := strings.NewReplacer("\r\n", "\r\n", "\r", "\r\n", "\n", "\r\n").Replace(text) // as HTML prescribes
		if got, err := decodeFromForm(sent, encoding); string(got) != string(raw) {
			t.Errorf("through a form as %s: got %q, %v", encoding, got, err)
		}
	})
}

func TestYAMLMeansTheSame(t *testing.T) {
	const text = `{"a":["1","true","no","","~"," x\ny","two\nlines\n","a: b","2026-01-01"],"b":[9007199254740993,1.5,null,false,[],{}]}`
	out, err := newValue("k", []byte(text), viewOptions{}).in(formatYAML)
	var read any
	if err != nil || yaml.Unmarshal([]byte(out), &read) != nil || !strings.Contains(out, `"no"`) {
		t.Fatalf("got %s, %v", out, err)
	}
	if again, _ := json.Marshal(read); string(again) != text {
		t.Errorf("got %s, which means %s", out, again)
	}
}

func TestComplexJSONStaysText(t *testing.T) {
	for _, text := range []string{strings.Repeat("[", 5000) + strings.Repeat("]", 5000), "[" + strings.Repeat("0,", 500_000) + "0]"} {
		if v := newValue("k", []byte(text), viewOptions{}); v.format(formatYAML) != formatText || v.Note == "" {
			t.Errorf("%.10s: got formats %q and note %q", text, v.Formats, v.Note)
		}
	}
}

func TestPartsAddUp(t *testing.T) {
	text := strings.Repeat("€", partBytes)
	v, got := &valueView{Value: newValue("k", []byte(text), viewOptions{}), Format: formatText, Parts: 1}, ""
	for v.Part = 1; v.Part <= v.Parts && v.setLines() == nil; v.Part++ {
		got += v.Lines[0].Rest
	}
	if got != text || v.Parts != 3 {
		t.Errorf("got %d bytes in %d parts, want %d in 3", len(got), v.Parts, len(text))
	}
}

func TestChartsShowTheLastHour(t *testing.T) {
	all := &samples{others: make(map[string]fetchedCurves)}
	var s sample
	for i := range 1000 {
		s.at, s.Writes = s.at.Add(sampleInterval), s.Writes+float64(10*(1000-i))
		all.add(s)
	}
	all.others["b"] = fetchedCurves{curves{"writes": {7, 8}}, s.at.Add(-sampleInterval)} // it has gone since
	r := &report.Report{Member: "a", Members: []report.MemberReport{{ID: "a"}, {ID: "b"}, {ID: "older"}}}
	members, end := all.byMember(r)
	v := drawCharts(members, end, 1<<30)
	writes, disk, size := v.Charts[0], v.Charts[2], v.Charts[6]
	if v.End-v.Start != time.Hour.Milliseconds() || writes.Top != "400/s" || len(writes.Lines) != 2 {
		t.Fatalf("got %d ms, %s at the top, %d lines", v.End-v.Start, writes.Top, len(writes.Lines))
	}
	a, b := writes.Lines[0], writes.Lines[1]
	if a.Now != "1/s" || a.Highest != "360/s" || !strings.HasSuffix(b.Readings, "|–|7/s|8/s|–") {
		t.Errorf("got %s now, %s at most, and from the other member %s", a.Now, a.Highest, b.Readings)
	}
	if disk.Limit != "slow at 500 ms" || disk.LimitY != "17" || size.Limit != "quota 1 GiB" || size.LimitY != "" {
		t.Errorf("got the limits %q at %q, and %q at %q", disk.Limit, disk.LimitY, size.Limit, size.LimitY)
	}
	if line := linePath([]float32{1, noValue, 0}, 2); line != "M0 50 120 50H240M480 100 600 100H720" {
		t.Errorf("a line with a gap: got %s", line)
	}
}

func TestLifetimeIsOnlyForCards(t *testing.T) {
	for _, c := range []struct {
		device  string
		seconds float64
		want    string
	}{
		{"mmcblk0", 7200, "about 8 months"}, {"mmcblk0", 600, "2 GiB"}, {"vda", 7200, "2 GiB"},
		{"vda", 60, "Not known"},
	} {
		h := &report.Health{
			Card: &disks.Device{Name: c.device}, CardLife: "about 8 months", WearSeconds: c.seconds,
			BytesPerDay: 2 << 30,
		}
		if got := cardTile(&report.Report{Members: []report.MemberReport{{Health: h}}}); got.Value != c.want {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}

func TestMemberWithAProblemIsNotOK(t *testing.T) {
	r := &report.Report{Findings: finding.List{
		finding.DiskDamage.About("damaged", "Replace it."), finding.MemberAway.About("away", "It is off."),
		finding.NextLoss.New("About the cluster."), finding.NoLazytime.About("fine", "Only a note."),
	}}
	for name, want := range map[string]string{
		"damaged": `warning">needs attention`, "away": `critical">away`, "fine": `ok">ok`, "other": `ok">ok`,
	} {
		member := newMemberView(r, report.MemberReport{Name: name, Answers: name != "away"})
		p := &page{Data: &clusterView{Report: r, Members: []memberView{member}, Charts: new(chartsView)}}
		var html strings.Builder
		err := templates().ExecuteTemplate(&html, "cluster.html", p)
		if err != nil || !strings.Contains(html.String(), `<span class="state `+want) {
			t.Errorf("%s: got error %v, or no state %s", name, err, want)
		}
	}
}

func TestPoorLinksAreOnTheCardOfTheirMember(t *testing.T) {
	r := &report.Report{Findings: finding.List{finding.PoorLink.About("attic", "Only a note.")}}
	for name, want := range map[string]bool{"attic": true, "other": false} {
		member := newMemberView(r, report.MemberReport{Name: name, Answers: true})
		p := &page{Data: &clusterView{Report: r, Members: []memberView{member}, Charts: new(chartsView)}}
		var html strings.Builder
		err := templates().ExecuteTemplate(&html, "cluster.html", p)
		if got := strings.Contains(html.String(), "poor links"); err != nil || got != want {
			t.Errorf("%s: got %v, %v, want %v", name, got, err, want)
		}
	}
}

func TestNoAdviceToEnableABackupThatIsEnabled(t *testing.T) {
	var html strings.Builder
	p := &page{Data: &clusterView{Report: &report.Report{Backup: new(txn.Backup)}, Charts: new(chartsView)}}
	err := templates().ExecuteTemplate(&html, "cluster.html", p)
	if err != nil || strings.Contains(html.String(), "backup enable") {
		t.Errorf("got %v, or advice to enable the backup", err)
	}
}

func TestSessionsEnd(t *testing.T) {
	testtime.Simulate(t, func(t *testing.T) {
		s, rules := newSessions(), auth.NewRulesFrom(true, 1, map[string]*auth.User{"ann": {}, "bob": {}}, nil)
		idle, busy := s.begin(session{user: "ann"}), s.begin(session{user: "ann"})
		for range 3 * maxSessions {
			s.begin(session{user: "bob"})
		}
		if len(s.byID) != maxSessions+2 {
			t.Errorf("got %d sessions, want %d of bob and 2 of ann", len(s.byID), maxSessions)
		}
		for i := range maxAge / maxIdle {
			time.Sleep(maxIdle)
			if s.user(busy, "", rules) != "ann" || i > 0 && s.user(idle, "", rules) != "" {
				t.Fatalf("after %v: want only the session that is used", (i+1)*maxIdle)
			}
		}
		time.Sleep(time.Second)
		if s.user(busy, "", rules) != "" {
			t.Errorf("a session has lasted longer than %v", maxAge)
		}
	})
}

func TestCodesAndTheirLoginsEnd(t *testing.T) {
	testtime.Simulate(t, func(t *testing.T) {
		var code loginCode
		replaced, current := code.renew(), code.renew()
		typed := strings.NewReplacer("-", " ", "o", "0", "i", "1").Replace(strings.ToLower(current))
		redeem := func(text string) bool { return code.redeem(text, codeSender{}) }
		if redeem(replaced) || redeem("") || !redeem(typed) || redeem(current) || redeem("") {
			t.Error("want only the newest code to be accepted, and only once")
		}
		late := code.renew()
		time.Sleep(CodeLife + time.Second)
		if redeem(late) {
			t.Errorf("a code has lasted longer than %v", CodeLife)
		}

		s, rules := newSessions(), auth.NewRulesFrom(false, 1, map[string]*auth.User{"ann": {}}, nil)
		if s.user(s.begin(session{user: "ann"}), "", rules) != "" {
			t.Error("a login by password has outlasted the authentication")
		}
		id := s.begin(session{user: auth.Root, byCode: true, address: "10.0.0.2"})
		time.Sleep(maxCodeAge)
		if s.user(id, "10.0.0.2", rules) == "" || s.user(id, "10.42.0.7", rules) != "" || s.user(id, "", rules) != "" {
			t.Error("want the login to be valid only from its address, and not on the client port")
		}
		time.Sleep(time.Second)
		if s.user(id, "10.0.0.2", rules) != "" {
			t.Errorf("a login has lasted longer than %v", maxCodeAge)
		}
	})
}

func TestOnlyItsFormRepeatsACode(t *testing.T) {
	testtime.Simulate(t, func(t *testing.T) {
		var code loginCode
		text := code.renew()
		first := codeSender{"10.0.0.2", "a"}
		for click := range 2 {
			if !code.redeem(text, first) {
				t.Errorf("click %d of a double click was refused", click+1)
			}
		}
		if code.redeem(text, codeSender{"10.0.0.2", "b"}) || code.redeem(text, codeSender{"10.0.0.3", "a"}) {
			t.Error("another form or another address has used the code again")
		}

		time.Sleep(codeRepeatTime + time.Second)
		if code.redeem(text, first) {
			t.Error("the form has used the code again after the time for a double click")
		}
	})
}

func TestLongDifferenceIsCut(t *testing.T) {
	var d difference
	d.setLines(slices.Repeat([]linediff.Line{{Sign: '+'}}, maxDiffRows+1))
	if len(d.Lines) != maxDiffRows || d.Note == "" {
		t.Errorf("got %d lines, and the note %q", len(d.Lines), d.Note)
	}
}
