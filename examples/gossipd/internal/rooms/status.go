package rooms

import (
	"bytes"
	"cmp"
	"html/template"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// maxShownSessions is the number of sessions that the status page lists.
const maxShownSessions = 50

// Collectors returns the metrics of the sessions.
func (s *Service) Collectors() []prometheus.Collector {
	open := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "gossipd_sessions", Help: "Number of open presence sessions on this node. The limit is --max-sessions.",
	}, func() float64 {
		n, _ := s.Count()
		return float64(n)
	})
	users := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "gossipd_session_users", Help: "Number of users in this node's sessions, counted once for each room and session.",
	}, func() float64 {
		_, n := s.Count()
		return float64(n)
	})
	refusals := prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "gossipd_session_refusals_total", Help: "Number of sessions, batches and users refused for a limit or as invalid.",
	}, func() float64 { return float64(s.sessions.refusals.Load()) })
	return []prometheus.Collector{open, users, refusals}
}

var sessionTemplate = template.Must(template.New("").Parse(`<section id="sessions" aria-labelledby="sessions-title">
<h2 id="sessions-title">Sessions <span class="soft">of presence, on this node</span></h2>
{{with .Rows}}<div class="scroll tall" tabindex="0" role="group" aria-label="Sessions"><table>
<thead><tr><th scope="col">Session<th scope="col" class="number">Users<th scope="col" class="number">Open for</tr></thead>
<tbody>{{range .}}<tr><th scope="row" class="text">{{printf "%.8s" .ID}}<td class="number">{{.Users}}<td class="number">{{.Age}}</tr>
{{end}}</tbody></table></div>
{{end}}<p class="soft">Sessions: {{.Open}} of {{.Limits.Sessions}} (--max-sessions). ` +
	`Users, weighted by size: {{.Units}} of {{.Limits.Users}} (--max-users). Refusals: {{.Refusals}}.</p>
</section>

`))

// Section returns the section of the status page about the largest sessions, or nil if there is nothing to show.
func (s *Service) Section() []byte {
	type row struct {
		ID    string
		Users int
		Age   time.Duration
	}
	ss := &s.sessions
	var rows []row
	ss.mu.Lock()
	units := ss.units
	for _, n := range ss.byID {
		rows = append(rows, row{n.id, len(n.seats), time.Since(n.opened).Round(time.Second)})
	}
	ss.mu.Unlock()
	if len(rows) == 0 && ss.refusals.Load() == 0 {
		return nil
	}

	slices.SortFunc(rows, func(a, b row) int { return cmp.Or(cmp.Compare(b.Users, a.Users), cmp.Compare(a.ID, b.ID)) })
	var section bytes.Buffer
	sessionTemplate.Execute(&section, map[string]any{ // writes to a buffer cannot fail
		"Rows": rows[:min(len(rows), maxShownSessions)], "Open": len(rows), "Units": units,
		"Limits": s.opts, "Refusals": ss.refusals.Load(),
	})
	return section.Bytes()
}
