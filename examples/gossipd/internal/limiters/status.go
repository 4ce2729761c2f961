package limiters

import (
	"bytes"
	"html/template"
	"maps"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
)

// Collectors returns the metrics of the limiters that the library's collector does not have.
func (s *Set) Collectors() (all []prometheus.Collector) {
	for name := range s.cfg.Rates {
		all = append(all, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name:        "gossipd_ratelimit_malformed_limits",
			Help:        "Number of tenants that have the default limit because their keys do not hold a valid rate.",
			ConstLabels: prometheus.Labels{"limiter": name},
		}, func() float64 {
			n, _ := s.countMalformed(name)
			return float64(n)
		}))
	}
	return all
}

var limiterTemplate = template.Must(template.New("").Parse(`<section id="limiters" aria-labelledby="limiters-title">
<h2 id="limiters-title">Rate limiters <span class="soft">on this node</span></h2>
<div class="scroll" tabindex="0" role="group" aria-label="Rate limiters"><table>
<thead><tr><th scope="col">Limiter<th scope="col">Default limit<th scope="col" class="number">Admitted` +
	`<th scope="col" class="number">Refused<th scope="col" class="number">Tenants</tr></thead>
<tbody>{{range .}}<tr><th scope="row" class="text">{{.Name}}<td>{{.Limit}} in {{.Period}}<td class="number">{{.Admitted}}` +
	`<td class="number">{{.Refused}}<td class="number">{{.Tenants}}{{with .MaxTenants}} of {{.}}{{end}}</tr>
{{end}}</tbody></table></div>
{{range .}}{{if .BadKeys}}<p>Keys of {{.Name}} without a valid rate: {{.BadKeys}}, such as <bdi>{{printf "%.128s" .BadKey}}</bdi>. ` +
	`Their tenants have the default limit.</p>
{{end}}{{end}}</section>

`))

// Section returns the section of the status page about the limiters, or nil without limiters.
func (s *Set) Section() []byte {
	type row struct {
		api.Rate
		ratelimit.Stats
		Name, BadKey        string
		MaxTenants, BadKeys int
	}
	var rows []row
	for _, name := range slices.Sorted(maps.Keys(s.byName)) {
		l := s.byName[name]
		n, tenant := s.countMalformed(name)
		rows = append(rows, row{
			Rate: s.cfg.Rates[name], Stats: l.Stats(), Name: name,
			MaxTenants: s.cfg.Tenants, BadKeys: n, BadKey: api.Printable(l.prefix + tenant),
		})
	}
	if len(rows) == 0 {
		return nil
	}
	var section bytes.Buffer
	limiterTemplate.Execute(&section, rows) // writes to a buffer cannot fail
	return section.Bytes()
}
