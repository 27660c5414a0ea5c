package embedtable

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

const noTable = -1

// sourcesOf returns, for each embedding of m, the table of the earlier model that has its rows, or noTable (E11). earlier may be
// nil. It fails if it cannot tell which of several embeddings has been renamed to which.
func sourcesOf(m, earlier *model.Model, e edition.Edition) ([]int, error) {
	sources := slices.Repeat([]int{noTable}, len(m.Embeddings()))
	if earlier == nil {
		return sources, nil
	}
	p := pairing{sources: sources, added: identitiesOf(m), removed: identitiesOf(earlier)}
	if !e.Has(edition.NeutralEmbeddings) {
		for i, now := range p.added {
			sources[i] = firstSimilar(now, p.removed)
		}
		return sources, nil
	}
	// An unchanged name is the strongest evidence, followed by a move into another submodule.
	for _, matches := range []func(a, b identity) bool{hasSameName, hasSameAttribute, hasSameUse, hasSameCategory, hasSameRows} {
		p.pair(matches)
	}
	return sources, p.checkRest()
}

// identity has the properties by which an embedding is recognized in another model.
type identity struct {
	model.Embedding
	index    int // in Model.Embeddings
	keySpace string
}

func identitiesOf(m *model.Model) (all []identity) {
	for i, e := range m.Embeddings() {
		all = append(all, identity{e, i, keySpaceOf(m, i)})
	}
	return all
}

func hasSameName(a, b identity) bool { return a.keySpace == b.keySpace && a.Name == b.Name }

func hasSameRows(a, b identity) bool { return a.keySpace == b.keySpace && a.Dimension == b.Dimension }

func hasSameCategory(a, b identity) bool { return hasSameRows(a, b) && a.Category == b.Category }

func hasSameUse(a, b identity) bool {
	return hasSameCategory(a, b) && a.Length == b.Length && a.Frozen == b.Frozen
}

func hasSameAttribute(a, b identity) bool {
	attribute := func(name string) string { return name[strings.LastIndexByte(name, '.')+1:] }
	return hasSameCategory(a, b) && attribute(a.Name) == attribute(b.Name)
}

// firstSimilar is the rule before edition.NeutralEmbeddings. It returns the table of the embedding with the same name, or else
// of the first one with the same keys and dimension, even if another embedding continues that.
func firstSimilar(now identity, earlier []identity) int {
	for _, matches := range []func(a, b identity) bool{hasSameName, hasSameRows} {
		if i := slices.IndexFunc(earlier, func(old identity) bool { return matches(now, old) }); i >= 0 {
			return earlier[i].Table
		}
	}
	return noTable
}

// pairing matches the embeddings of two models one to one.
type pairing struct {
	sources []int
	// added and removed are the embeddings of the new and the earlier model that have no partner yet.
	added, removed []identity
}

// pair matches the embeddings that are each other's only candidate. matches must be an equivalence relation.
func (p *pairing) pair(matches func(a, b identity) bool) {
	for _, now := range slices.Clone(p.added) {
		rivals, candidates := matching(p.added, now, matches), matching(p.removed, now, matches)
		if len(rivals) != 1 || len(candidates) != 1 {
			continue
		}
		p.sources[now.index] = candidates[0].Table
		p.added = slices.DeleteFunc(p.added, func(other identity) bool { return other.index == now.index })
		p.removed = slices.DeleteFunc(p.removed, func(other identity) bool { return other.index == candidates[0].index })
	}
}

// checkRest returns an error if an embedding without a partner may still be a renamed one.
func (p *pairing) checkRest() error {
	names := func(all []identity) string {
		var names []string
		for _, e := range all {
			names = append(names, e.Name)
		}
		return list(names)
	}
	for _, now := range p.added {
		if candidates := matching(p.removed, now, hasSameRows); candidates != nil {
			return fmt.Errorf("from: cannot tell which of the earlier embeddings (%s) was renamed to which of the new ones (%s), because all read %s "+
				"and have dimension %d; rename one of them per job, and add or remove others in a separate job",
				names(candidates), names(matching(p.added, now, hasSameRows)), now.keySpace, now.Dimension)
		}
	}
	return nil
}

func matching(all []identity, to identity, matches func(a, b identity) bool) (found []identity) {
	for _, e := range all {
		if matches(e, to) {
			found = append(found, e)
		}
	}
	return found
}
