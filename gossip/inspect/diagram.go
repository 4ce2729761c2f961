package inspect

import (
	"fmt"
	"math"
	"strings"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/gossip"
)

// A diagram is the layout of a topology: one circle of nodes per partition, side by side. A node's position on its
// circle depends only on the names and zones, so nodes stay in place as links open and close.
type diagram struct {
	Dots  []dot
	Bands []band
	Lines []line
	// Many is true if there are more than maxLines links. Links that do not involve this node are then merged into
	// one SVG path per CSS class.
	Many  bool
	Route []line // the links over which the entry that the user selected was delivered
	// Gaps is true if some of those links are missing from Route.
	Gaps  bool
	Parts int
	About string // description for screen readers
}

// A dot represents one node in the diagram.
type dot struct {
	ID      gossip.NodeID
	Name    string
	State   string // the node's member state, used as a CSS class
	Zone    string
	Role    string // see member.Role
	Self    bool
	Without bool // true if the node does not have the entry that the user selected
	X, Y    int
	R       int
	Label   string // short name, or "" if there is no space for labels
	Anchor  string // CSS class that aligns the label
	LX, LY  int    // position of the label, relative to the center of the dot

	needsLinks bool // the node is known to be running, so that it is a partition of its own if it has no link
}

// A band is a wide arc behind the dots of one zone, which are adjacent on their circle.
type band struct {
	Zone   string
	Path   string
	Width  int
	Label  string // short name of the zone, or "" if there is no space for it
	Anchor string // CSS class that aligns the label
	X, Y   int    // position of the label, inside the circle
}

type line struct {
	ID    string // element ID, stable across refreshes so that the browser can animate the line
	Class string
	Path  string
}

const (
	width  = 500
	height = 400
	// maxLines is the maximum number of links for which the diagram draws each link as a separate, animated SVG
	// element. With more links, it merges them; see diagram.Many.
	maxLines = 300
)

// draw lays out the nodes and links of the topology n. If the route w is not nil, draw adds it to the diagram.
func draw(n *topology, w *route) diagram {
	p := diagram{Dots: n.dots, Parts: len(n.parts)}
	columns := int(math.Ceil(math.Sqrt(float64(p.Parts))))
	rows := (p.Parts + columns - 1) / columns
	cell := circle{width: width / float64(columns), height: height / float64(rows)}
	setLabels(n.dots)
	circles := make([]circle, len(n.dots))
	for i, part := range n.parts {
		c := cell
		c.x, c.y = cell.width*(float64(i%columns)+0.5), cell.height*(float64(i/columns)+0.5)
		p.Bands = append(p.Bands, c.place(n.dots, part)...)
		for _, d := range part {
			circles[d] = c
		}
	}
	path := func(from, to gossip.NodeID) string {
		a, b := n.at[from], n.at[to]
		return circles[a].curve(circles[b], n.dots[a], n.dots[b])
	}
	var own []line
	all := n.sortedLinks()
	p.Many = len(all) > maxLines
	merged := map[string]*strings.Builder{}
	for _, k := range all {
		class, d := n.links[k], path(k.a, k.b)
		if n.crosses(k) {
			class += crossing
		}
		l := line{ID: fmt.Sprintf("link-%d-%d", k.a, k.b), Class: class, Path: d}
		switch {
		case n.dots[n.at[k.a]].Self || n.dots[n.at[k.b]].Self:
			l.Class += " own"
			own = append(own, l) // this node's own links are added last, so that they are drawn on top
		case !p.Many:
			p.Lines = append(p.Lines, l)
		default:
			if merged[class] == nil {
				merged[class] = new(strings.Builder)
			}
			merged[class].WriteString(d)
		}
	}
	for i, class := range []string{far, loose, solid, loose + crossing, solid + crossing} {
		if b := merged[class]; b != nil {
			p.Lines = append(p.Lines, line{ID: fmt.Sprint("links-", i), Class: class, Path: b.String()})
		}
	}
	p.Lines = append(p.Lines, own...)
	if w != nil {
		for _, s := range w.steps {
			_, hasStart := n.at[s.from]
			_, hasEnd := n.at[s.to]
			if s.from == 0 || !hasStart || !hasEnd {
				p.Gaps = true
				continue
			}
			l := line{ID: fmt.Sprintf("route-%d-%d", w.version, s.to), Path: path(s.from, s.to),
				Class: fmt.Sprintf("route hop%d", min(s.hops, 8))}
			if s.indirect {
				l.Class += " far"
				p.Gaps = true
			}
			p.Route = append(p.Route, l)
		}
		for i := range p.Dots {
			p.Dots[i].Without = w.without[p.Dots[i].ID]
		}
	}
	p.About = fmt.Sprintf("%s and %s. The tables show the same data.", plural(len(p.Dots), "node", "nodes"),
		plural(len(all), "link", "links"))
	return p
}

// A circle holds the nodes of one partition. Its width and height give the space available for the circle and its
// labels.
type circle struct{ x, y, r, width, height float64 }

// place positions dots clockwise around c, starting at the top. The slice part holds the indexes of the dots to
// position. If the dots are crowded, place drops their labels and staggers them over up to three concentric rings.
// It returns a band for each zone.
func (c *circle) place(dots []dot, part []int) (bands []band) {
	slots, n := assignSlots(dots, part)
	longest := 0
	for _, i := range part {
		longest = max(longest, utf8.RuneCountInString(dots[i].Label))
	}
	// Leave room for the longest label. A character is at most 10 SVG units wide, even on a phone.
	c.r = min(c.width/2-float64(20+10*longest), c.height/2-32)
	labels := 2*math.Pi*c.r/n > 18
	if !labels {
		c.r = max(5, min(c.width, c.height)/2-14)
	}
	room := 2 * math.Pi * c.r / n // distance between adjacent dots
	rings := int(min(3, max(1, math.Ceil(13/room))))
	size := max(3, min(11, round(room*float64(rings)/2.8), int(c.height/2)-1))
	angle := func(at int) float64 { return 2 * math.Pi * slots[at] / n }
	first := 0 // the position in part at which the current zone begins
	for at, i := range part {
		if zone := dots[i].Zone; at+1 == len(part) || dots[part[at+1]].Zone != zone {
			depth := 15 * (rings - 1)
			if zone != "" && n > 1 {
				bands = append(bands, c.band(zone, angle(first), angle(at), c.r-float64(depth)/2, depth+2*size+8))
			}
			first = at + 1
		}
		sin, cos := math.Sincos(angle(at))
		r := c.r - 15*float64(at%rings)
		if n == 1 {
			r = 0
		}
		d := &dots[i]
		d.X, d.Y = round(c.x+r*sin), round(c.y-r*cos)
		d.R = size
		if !labels {
			d.Label = ""
			continue
		}
		out := float64(d.R) + 5
		d.LX, d.LY, d.Anchor = round(out*sin), round(4-(out+3)*cos), anchor(sin)
	}
	if len(bands) > maxBandLabels {
		for i := range bands {
			bands[i].Label = ""
		}
	}
	return bands
}

// maxBandLabels is the number of zone names that fit inside a circle.
const maxBandLabels = 8

// assignSlots divides a circle into n equal slots, and returns the slot of each dot in part. If the dots are in
// several zones, it leaves empty slots after each zone.
func assignSlots(dots []dot, part []int) (slots []float64, n float64) {
	gap := 1 + float64(len(part))/25
	for at, i := range part {
		slots = append(slots, n)
		n++
		if dots[part[(at+1)%len(part)]].Zone != dots[i].Zone {
			n += gap
		}
	}
	return slots, n
}

// band returns the band of a zone, an arc with radius r and the given width. The angles are in radians, clockwise
// from the top.
func (c circle) band(zone string, from, to, r float64, width int) band {
	point := func(angle, r float64) (x, y int) {
		sin, cos := math.Sincos(angle)
		return round(c.x + r*sin), round(c.y - r*cos)
	}
	middle := (from + to) / 2
	x, y := point(from, r)
	b := band{Zone: zone, Path: fmt.Sprintf("M%d %dh0", x, y), Width: width, Anchor: anchor(-math.Sin(middle))}
	// Draw the arc in quarters, because rounding moves the center of an arc whose ends are nearly opposite.
	for i := 1.0; i <= 4; i++ {
		x, y = point(from+(to-from)*i/4, r)
		b.Path += fmt.Sprintf("A%d %d 0 0 1 %d %d", round(r), round(r), x, y)
	}
	b.Label = shortKey(16, zone)
	b.X, b.Y = point(middle, r-float64(width)/2-10)
	return b
}

// anchor returns the CSS class that aligns a label so that it extends in the horizontal direction dx, from -1 to 1.
func anchor(dx float64) string {
	switch {
	case dx > 0.2:
		return "start"
	case dx < -0.2:
		return "end"
	}
	return "middle"
}

// curve returns an SVG path from dot a on circle c to dot b on circle e. A link within one circle bends toward the
// center, more so the farther apart the dots are, so that it does not run along the rim.
func (c circle) curve(e circle, a, b dot) string {
	ax, ay, bx, by := float64(a.X), float64(a.Y), float64(b.X), float64(b.Y)
	x, y := (ax+bx)/2, (ay+by)/2
	if c == e {
		pull := 0.75 * min(1, math.Hypot(ax-bx, ay-by)/(2*c.r))
		x, y = x+(c.x-x)*pull, y+(c.y-y)*pull
	}
	return fmt.Sprintf("M%d %dQ%d %d %d %d", a.X, a.Y, round(x), round(y), b.X, b.Y)
}

func round(f float64) int { return int(math.Round(f)) }

// maxLabel is the maximum length of a dot's label, in characters.
const maxLabel = 9

// setLabels gives each dot a short label. It tries several ways to shorten the names and uses the same way for all
// dots: the one that produces the largest number of distinct labels. In a tie, the earlier way wins.
func setLabels(dots []dot) {
	host := func(name string) string {
		first, _, _ := strings.Cut(name, ".")
		return first
	}
	var best []string
	most := 0
	for _, cut := range []func(name string) string{
		func(name string) string { return short(maxLabel, host(name)) },
		func(name string) string { return shortEnd(3, host(name)) },
		func(name string) string { return shortEnd(0, host(name)) },
		func(name string) string { return short(maxLabel, name) },
		func(name string) string { return shortEnd(0, name) },
	} {
		labels, apart := make([]string, len(dots)), map[string]bool{}
		for i, d := range dots {
			switch {
			case d.Name != "":
				labels[i] = cut(d.Name)
			case d.ID != 0:
				labels[i] = cut(fmt.Sprint(d.ID))
			default:
				labels[i] = "?"
			}
			apart[labels[i]] = true
		}
		if len(apart) > most {
			best, most = labels, len(apart)
		}
	}
	for i := range dots {
		dots[i].Label = best[i]
	}
}

// shortEnd shortens name to maxLabel characters. It keeps the given number of leading characters, then an ellipsis,
// then the end of the name.
func shortEnd(first int, name string) string {
	if utf8.RuneCountInString(name) > maxLabel {
		name = head(first, name) + "…" + tail(maxLabel-first-1, name)
	}
	return visible(name)
}
