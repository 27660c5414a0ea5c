package workflow

import "github.com/weir-ml/weir/workflow/internal/syntax"

// graph is the dependency graph of steps. Each edge has the position of the reference that causes it.
type graph struct {
	names []string
	edges map[string]map[string]syntax.Span
}

func (g *graph) add(name string, needs map[string]syntax.Span) {
	g.names = append(g.names, name)
	g.edges[name] = needs
}

// sort returns the names in topological order, and otherwise in insertion order. If there is a cycle, it instead
// returns one as a path whose first and last names are equal, with the position of its last edge.
func (g *graph) sort() (order, cycle []string, at syntax.Span) {
	const (
		visiting = 1
		visited  = 2
	)
	state := make(map[string]int)
	var path []string
	var visit func(name string) bool
	visit = func(name string) bool {
		state[name] = visiting
		path = append(path, name)
		for _, dep := range sortedKeys(g.edges[name]) {
			switch state[dep] {
			case visiting:
				for i := range path {
					if path[i] == dep {
						cycle = append(path[i:len(path):len(path)], dep)
						at = g.edges[name][dep]
					}
				}
				return false
			case visited:
			default:
				if !visit(dep) {
					return false
				}
			}
		}
		state[name] = visited
		path = path[:len(path)-1]
		order = append(order, name)
		return true
	}
	for _, name := range g.names {
		if state[name] == 0 && !visit(name) {
			return nil, cycle, at
		}
	}
	return order, nil, syntax.Span{}
}
