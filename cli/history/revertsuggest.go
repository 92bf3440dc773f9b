package history

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"limpet/cli/cmdline"
	"limpet/cli/internal/revert"
	"limpet/cli/printer"
)

// chooseEpisode shows the last changes, and returns the one that the user picks on a terminal; else nil.
func (r *reverter) chooseEpisode() (*revert.Episode, error) {
	list, err := r.lastEpisodes()
	asks := printer.IsTerminal(os.Stdin) && isTerminal(r.c.App.Writer) && !r.c.Bool("yes") && !r.asJSON()
	switch {
	case err != nil:
		return nil, err
	case r.isUnscoped && r.asJSON():
		return nil, printer.JSON(r.c.App.Writer, r.listResult(list))
	case len(list.episodes) == 0:
		return nil, r.noEpisode(list)
	}
	text := r.listText(list)
	suggestion := "To undo the last one:\n    " + r.commandToUndo(list.episodes[0])
	switch {
	case !asks && r.isUnscoped:
		_, err = fmt.Fprintln(r.c.App.Writer, text+suggestion)
		return nil, err
	case !asks:
		return nil, cmdline.NewUsageError(fmt.Errorf("give --at TIME or --rev. The last changes of %s are:\n\n%s",
			r.scopeText(), text+suggestion))
	}
	row, err := strconv.Atoi(r.ask(text + fmt.Sprintf("Undo which row? You see the plan first. [1-%d] ",
		len(list.episodes))))
	if err != nil || row < 1 || row > len(list.episodes) {
		return nil, errors.New("no row was chosen, so nothing was written")
	}
	return list.episodes[row-1], nil
}

func (r *reverter) noEpisode(list episodeList) error {
	if list.whyNoOlder != nil {
		return fmt.Errorf("%s has not changed since %s, and older changes are compacted; %w",
			r.scopeText(), momentText(list.since), list.whyNoOlder)
	}
	advice := ""
	if !r.isUnscoped {
		advice = "; check the name"
	}
	if r.scope.IsOneKey() {
		advice += ", or add --prefix for all keys that begin with it"
	}
	return cmdline.NewUsageError(fmt.Errorf("no change of %s was found since %s%s",
		r.scopeText(), momentText(list.since), advice))
}

func (r *reverter) listText(list episodeList) string {
	table := printer.Table{{"ROW", "TIME", "WHAT", "UNDONE BY"}}
	for i, e := range list.episodes {
		flag := fmt.Sprintf("--rev %d", e.Revision-1)
		if e.MayBeCopy() {
			flag += " --keep-new"
		}
		if r.isUnscoped {
			flag = fmt.Sprintf("--change %d", e.Revision)
		}
		table.Add(strconv.Itoa(i+1), timeText(e.Time), printer.Sentences(e.String()), flag)
	}
	var text strings.Builder
	_ = table.Print(&text) // a Builder does not fail
	older := ""
	switch {
	case list.hasOlder:
		older = "; --all lists older changes"
	case list.whyNoOlder != nil:
		older = fmt.Sprintf(". Older changes are compacted; %v", list.whyNoOlder)
	}
	return fmt.Sprintf("%s\nThis list goes back to %s%s.\n", &text, momentText(list.since), older)
}

func (r *reverter) commandToUndo(e *revert.Episode) string {
	if r.isUnscoped {
		return r.commandWith(revert.Scope{Episode: e}, 0)
	}
	if e.MayBeCopy() {
		return r.commandLine(append(scopeWords(r.scope), "--keep-new"), e.Revision-1, sourceFlags)
	}
	return r.commandWith(r.scope, e.Revision-1)
}

// listResult returns what limpet revert without arguments prints as JSON.
func (r *reverter) listResult(list episodeList) map[string]any {
	changes := []map[string]any{}
	for _, e := range list.episodes {
		changes = append(changes, map[string]any{
			"change": e.Revision, "time": timeJSON(e.Time), "what": e.String(), "keys": e.KeyCount(),
			"command": r.commandToUndo(e),
		})
	}
	return map[string]any{
		"changes": changes, "since_revision": list.since.Revision, "since_time": timeJSON(list.since.Time),
	}
}
