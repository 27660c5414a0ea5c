package mlflow

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/state/runs/filter"
)

// searchItem is a searchable element of an in-memory list. Its attributes are strings or int64s.
type searchItem[T any] struct {
	wire         T
	attributes   map[string]any
	tags, params map[string]string
	metrics      map[string]float64
}

// value returns a field of the item in the form that filters compare, or nil if it is unset.
func (i searchItem[T]) value(f filter.Field) any {
	switch f.Kind {
	case filter.Param:
		if value, ok := i.params[f.Name]; ok {
			return value
		}
	case filter.Tag:
		if value, ok := i.tags[f.Name]; ok {
			return value
		}
	case filter.Metric:
		if value, ok := i.metrics[f.Name]; ok && !math.IsNaN(value) {
			return value
		}
	case filter.Attribute:
		if n, isNumber := i.attributes[f.Name].(int64); isNumber {
			return float64(n)
		}
		return i.attributes[f.Name]
	}
	return nil
}

// searchSpec describes how one kind of item is searched.
type searchSpec struct {
	attributes []string
	// order applies if a request has none, and tieBreakers is appended to every order.
	order, tieBreakers string
	// defaultLimit is the default page size.
	defaultLimit int
}

// searchRequest has the fields that all search requests share.
type searchRequest struct {
	Filter     string   `json:"filter"`
	MaxResults *jsonInt `json:"max_results"`
	Order      []string `json:"order_by"`
	Token      string   `json:"page_token"`
}

// nilIfEmpty returns value, or nil if it is empty.
func nilIfEmpty(value string) any {
	if value == "" {
		return nil
	}
	return value
}

// paginate filters and sorts items, and returns the requested page.
func paginate[T any](items []searchItem[T], req searchRequest, spec searchSpec) (page []T, next string, err error) {
	page = []T{}
	limit := spec.defaultLimit
	if req.MaxResults != nil && *req.MaxResults > 0 {
		limit = int(*req.MaxResults)
	}
	parsed, err := filter.ParseFor(req.Filter, spec.attributes...)
	if err != nil {
		return nil, "", failf(codeInvalidValue, "filter %q: %v", req.Filter, err)
	}
	var orders []filter.Order
	for _, order := range []string{cmp.Or(strings.Join(req.Order, ", "), spec.order), spec.tieBreakers} {
		extraOrder, err := filter.ParseOrderFor(order, spec.attributes...)
		if err != nil {
			return nil, "", failf(codeInvalidValue, "order_by %q: %v", order, err)
		}
		orders = append(orders, extraOrder...)
	}
	items = slices.DeleteFunc(items, func(i searchItem[T]) bool {
		return slices.ContainsFunc(parsed.Conditions, func(c filter.Condition) bool { return !c.Matches(i.value(c.Field)) })
	})
	slices.SortFunc(items, func(a, b searchItem[T]) int {
		for _, o := range orders {
			x, y := a.value(o.Field), b.value(o.Field)
			if x == nil || y == nil {
				if (x == nil) != (y == nil) {
					return map[bool]int{true: 1, false: -1}[x == nil] // Missing values sort last.
				}
				continue
			}
			order := 0
			if xn, isNumber := x.(float64); isNumber {
				yn, _ := y.(float64)
				order = cmp.Compare(xn, yn)
			} else {
				xt, _ := x.(string)
				yt, _ := y.(string)
				order = strings.Compare(xt, yt)
			}
			if order != 0 && o.Descending {
				return -order
			} else if order != 0 {
				return order
			}
		}
		return 0
	})
	skip, err := parsePageToken(req.Token)
	if err != nil {
		return nil, "", err
	}
	first := min(skip, len(items))
	end := first + min(limit, len(items)-first) // Written to avoid overflow.
	for _, i := range items[first:end] {
		page = append(page, i.wire)
	}
	if end < len(items) {
		next = strconv.Itoa(end)
	}
	return page, next, nil
}

// parsePageToken returns the offset that a page token encodes.
func parsePageToken(token string) (skip int, err error) {
	if token == "" {
		return 0, nil
	}
	if skip, err = strconv.Atoi(token); skip < 0 {
		err = errors.New("negative offset")
	}
	if err != nil {
		return 0, failf(codeInvalidValue, "invalid page token %q", token)
	}
	return skip, nil
}
