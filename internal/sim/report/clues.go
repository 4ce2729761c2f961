package report

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/node/simhook"
)

// A run has far more calls, events and writes than a report can show. Each gets a score, which is a sum of these weights.
const (
	weightMentioned = 8 // at most; see clues.mentions
	weightWrong     = 4 // a request that ran twice, or an event that was missed or delivered again
	weightUnusual   = 2 // an error, a gap, or a key with several writers
	weightDisturbed = 2 // a fault affected one of the hosts at the time
)

// clues are what a failed run reveals about its cause.
type clues struct {
	words  map[string]bool // the words of the failure's message
	faults fault.Schedule  // those that remain after shrinking
}

// kitText matches what the kit itself adds to a message: the lines that list frames, and the names of hosts.
var kitText = regexp.MustCompile(`(?m)^.*(ms  (recv|drop)  n\d|the last \d+ of \d+ frames).*$|(^|\s)n\d+:?(\s|$)`)

func newClues(r Run) *clues {
	c := &clues{words: map[string]bool{}, faults: r.Faults}
	for _, f := range r.Failures {
		if f.At == r.Failures[0].At {
			for _, w := range words(kitText.ReplaceAllString(f.Text, " ")) {
				c.words[w] = true
			}
		}
	}
	return c
}

// words returns the distinct words of text, which may be binary. It returns a compound such as "order-7" both whole and
// in parts, because a message may spell it "order 7".
func words(text string) (all []string) {
	const joiners = "-_/:."
	isJoiner := func(r rune) bool { return strings.ContainsRune(joiners, r) }
	isSeparator := func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !isJoiner(r) }
	for field := range strings.FieldsFuncSeq(text, isSeparator) {
		if field = strings.Trim(field, joiners); field != "" {
			all = append(append(all, field), strings.FieldsFunc(field, isJoiner)...)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// mentions returns for each text how specifically the failure's message refers to it, from 0 to weightMentioned. The
// fewer texts have a word, the more it counts. A number counts half, because most numbers in a message are amounts.
func (c *clues) mentions(texts []string) []int {
	found := make([][]string, len(texts))
	frequency := map[string]int{}
	for i, text := range texts {
		for _, w := range words(text) {
			if c.words[w] {
				found[i] = append(found[i], w)
				frequency[w]++
			}
		}
	}
	scores, n := make([]int, len(texts)), float64(len(texts)+1)
	for i := range texts {
		for _, w := range found[i] {
			weight := weightMentioned * math.Log(n/float64(frequency[w])) / math.Log(n)
			if isNumber(w) {
				weight /= 2
			}
			scores[i] = max(scores[i], int(math.Round(weight)))
		}
	}
	return scores
}

func isNumber(word string) bool { return strings.Trim(word, "0123456789.") == "" }

// isDisturbed reports whether a fault affected any of the hosts during the given period.
func (c *clues) isDisturbed(hosts []int, from, until time.Duration) bool {
	return slices.ContainsFunc(c.faults, func(f fault.Fault) bool {
		return f.At <= until && from <= f.End() && (len(f.Nodes) == 0 || slices.ContainsFunc(hosts, f.Concerns))
	})
}

// obstacle names the fault that could delay frames between two hosts for the largest part of the given period, as the end of
// a sentence. It returns "" if no such fault was active.
func (c *clues) obstacle(from, to int, begin, end time.Duration) (text string) {
	longest := time.Duration(-1)
	for _, f := range c.faults {
		applies := len(f.Nodes) == 0 || f.Concerns(from) || f.Concerns(to)
		switch {
		case f.Kind == fault.Partition, f.Kind == fault.Flap:
			applies = f.Concerns(from) != f.Concerns(to)
		case f.Kind == fault.Pause, f.Kind == fault.Overload:
		case from == to || !f.Kind.OfNetwork():
			applies = false
		}
		overlap := min(f.End(), end) - max(f.At, begin)
		if applies && f.End() > begin && overlap > longest {
			text, longest = "; fault at the time: "+f.String(), overlap
		}
	}
	return text
}

// choose returns the indexes of the items to show, in increasing order. It takes the items that have at least half of
// the highest score, but no more than maxItems and, if there are enough, no fewer than minItems.
func choose(scores []int, minItems, maxItems int) []int {
	order := ranking(scores)
	n := min(minItems, len(order))
	for n < min(maxItems, len(order)) && scores[order[n]] > 0 && 2*scores[order[n]] >= scores[order[0]] {
		n++
	}
	slices.Sort(order[:n])
	return order[:n]
}

// ranking returns the indexes of scores, from the highest score to the lowest. Among equals, later items come first.
func ranking(scores []int) []int {
	order := make([]int, len(scores))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int { return cmp.Or(cmp.Compare(scores[b], scores[a]), cmp.Compare(b, a)) })
	return order
}

// excerpt formats a payload for a report. Binary data is reduced to the text in it, or shown in hexadecimal if it has
// none. Of a long text, excerpt shows the beginning, or the part that the failure's message mentions.
func (c *clues) excerpt(p simhook.Payload) string {
	const width, hexWidth, before = 60, 16, 20 // in bytes
	text, isBinary := dotted(p)
	var notes []string
	if isBinary && !hasText.MatchString(text) {
		text = fmt.Sprintf("%#x", p.Start[:min(len(p.Start), hexWidth)])
		if p.Size > hexWidth {
			text += fmt.Sprintf("... (%d bytes)", p.Size)
		}
		return text
	}
	from, longest := 0, ""
	for _, w := range words(text) {
		if c.words[w] && len(w) > len(longest) {
			longest = w
		}
	}
	if at := strings.Index(text, longest); at+len(longest) > width {
		from = max(at-before, 0)
	}
	to := min(from+width, len(text))
	shown := fmt.Sprintf("%#q", strings.ToValidUTF8(text[from:to], ""))
	if from > 0 {
		shown = "..." + shown
	}
	if to < len(text) || len(p.Start) < p.Size {
		shown += "..."
	}
	if isBinary {
		notes = append(notes, "binary")
	}
	if to-from < len(text) || len(p.Start) < p.Size {
		notes = append(notes, fmt.Sprintf("%d bytes", p.Size))
	}
	if len(notes) > 0 {
		shown += " (" + strings.Join(notes, ", ") + ")"
	}
	return shown
}

// hasText matches what is more likely to be a string in binary data than a coincidence.
var hasText = regexp.MustCompile(`[\pL\d][\pL\d _/:-]{2}`)

// dotted returns the beginning of p. If p is binary, each character that cannot be printed is replaced by a dot.
func dotted(p simhook.Payload) (text string, isBinary bool) {
	text = p.Start
	if len(text) < p.Size { // the last character may be incomplete
		text = strings.TrimRight(text, string(utf8.RuneError))
	}
	isUnprintable := func(r rune) bool { return r == utf8.RuneError || !strconv.IsPrint(r) }
	if !strings.ContainsFunc(text, func(r rune) bool { return isUnprintable(r) && !unicode.IsSpace(r) }) {
		return text, false
	}
	return strings.Map(func(r rune) rune {
		if isUnprintable(r) {
			return '.'
		}
		return r
	}, text), true
}
