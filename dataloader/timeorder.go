package dataloader

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/datetime"
	"github.com/weir-ml/weir/model"
)

// NeedsDateOrder reports whether err means that a date is ambiguous without the order of day and month.
func needsDateOrder(err error) bool {
	var order *datetime.OrderError
	return errors.As(err, &order)
}

// inferDateOrders returns d.Categories with the order of day, month and year added to the time functions, as inferred
// from their whole columns. If that is not possible, it returns cause, the error that prompted the inference.
func inferDateOrders(ctx context.Context, open Opener, d Description, cause error) (categories []string, err error) {
	parsed, err := model.ParseCategories(d.Categories)
	if err != nil {
		return nil, err
	}
	var columns []string
	for _, c := range parsed {
		for _, term := range c.Terms {
			if term.TakesTimes() && term.Order == datetime.Plain && !slices.Contains(columns, term.Column) {
				columns = append(columns, term.Column)
			}
		}
	}
	times := make([]timeProfiler, len(columns))
	for _, f := range slices.Concat(d.Files, d.Test) {
		err := readStrings(ctx, open, f, d.rules(), nil, columns, func(fields []string, _ int64, _ *fieldLocator) error {
			for i, field := range fields {
				times[i].add(strings.TrimSpace(field))
			}
			return nil
		})
		if err != nil {
			return nil, cause
		}
	}
	inferred := false
	for _, c := range parsed {
		for i, term := range c.Terms {
			place := slices.Index(columns, term.Column)
			if place < 0 || !term.TakesTimes() || term.Order != datetime.Plain {
				continue
			}
			var column Column
			if times[place].describe(&column); len(column.Orders) > 1 {
				return nil, cause
			}
			if len(column.Orders) == 1 {
				c.Terms[i].Order, inferred = datetime.Order(column.Orders[0]), true
			}
		}
		categories = append(categories, c.String())
	}
	if !inferred {
		return nil, cause
	}
	return categories, nil
}
