package inspect

import (
	"fmt"
	"strings"

	"github.com/grapevine-go/grapevine/internal/node/hook"
)

// A warning is a problem as the verdict presents it.
type warning struct{ headline, detail string }

// reportedProblems returns the current problems that the node and its extensions have reported. The figures stay out of
// the headlines, because screen readers read out each change of a headline.
func (h *handler) reportedProblems() (all []warning) {
	node := hook.Of(h.g)
	problems := node.Problems()
	now, _ := node.Now()
	for _, p := range problems {
		headline := strings.ToUpper(p.Text[:1]) + p.Text[1:]
		if p.Subject != "" {
			headline += ": " + h.private(short(60, p.Subject))
		}
		detail := fmt.Sprintf("This happened once, %s ago.", ago((now - p.Last).Seconds()))
		if p.Count > 1 {
			detail = fmt.Sprintf("This happened %s times in the last %s, most recently %s ago.",
				count(p.Count), ago(max(1, (now-p.First).Seconds())), ago((now - p.Last).Seconds()))
		}
		if p.Cause != nil {
			detail += " Cause: " + h.private(short(400, p.Cause.Error())) + "."
		}
		all = append(all, warning{headline + ".", strings.TrimSpace(detail + " " + p.Advice)})
	}
	return all
}
