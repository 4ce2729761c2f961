package archtest

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"maps"
	"slices"
	"strings"
)

// use is a place at which one file of a package uses a declaration of another one.
type use struct {
	by, of string // the files
	at     token.Pos
	name   string
}

// checkLayers reports files of a package that use each other, directly or by way of others: then no order has
// each of them use only those below it. It reports the shortest circle.
func (m *module) checkLayers(p *pkg) {
	info := &types.Info{Uses: make(map[*ast.Ident]types.Object)}
	checked := m.check(p, info, true)
	uses := make(map[string]map[string]use) // by the file that uses, and the one that it uses
	for ident, object := range info.Uses {
		if object.Pkg() != checked || !object.Pos().IsValid() {
			continue
		}
		u := use{by: m.fset.File(ident.Pos()).Name(), of: m.fset.File(object.Pos()).Name(), at: ident.Pos(), name: object.Name()}
		if u.by == u.of || slices.Contains(p.rule.Upward, u.by[strings.LastIndexByte(u.by, '/')+1:]) {
			continue
		}
		if uses[u.by] == nil {
			uses[u.by] = make(map[string]use)
		}
		if first, known := uses[u.by][u.of]; !known || u.at < first.at {
			uses[u.by][u.of] = u
		}
	}
	var least []use
	for _, file := range slices.Sorted(maps.Keys(uses)) {
		if c := circle(uses, file); c != nil && (least == nil || len(c) < len(least)) {
			least = c
		}
	}
	if least == nil {
		return
	}
	var text []string
	for _, u := range least {
		text = append(text, fmt.Sprintf("%s uses %s of %s", u.by, u.name, u.of))
	}
	m.report(least[0].at, "files use each other, so that none stands below the others: %s", strings.Join(text, ", "))
}

// circle returns the shortest way from a file back to it, nil if there is none.
func circle(uses map[string]map[string]use, file string) []use {
	came := map[string]use{} // the use by which each file was reached first
	for next := []string{file}; len(next) > 0; next = next[1:] {
		for _, of := range slices.Sorted(maps.Keys(uses[next[0]])) {
			if _, seen := came[of]; seen {
				continue
			}
			came[of] = uses[next[0]][of]
			if of != file {
				next = append(next, of)
				continue
			}
			way := []use{came[file]}
			for way[0].by != file {
				way = slices.Insert(way, 0, came[way[0].by])
			}
			return way
		}
	}
	return nil
}
