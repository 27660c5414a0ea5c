package feedback

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

const (
	maxLabelBytes = 256
	// maxOutcomes bounds the labels and values of one feedback request.
	maxOutcomes = 100_000
)

// label is a true label as text. In JSON it is a string, a number or a boolean. It is empty for null.
type label string

func (l *label) UnmarshalJSON(content []byte) error {
	text := string(content)
	switch content[0] {
	case 'n':
		return nil
	case '[', '{':
		return fmt.Errorf("label %.40s is not a string, a number or a boolean; for several records, use 'labels'", content)
	case '"':
		if err := json.Unmarshal(content, &text); err != nil {
			return err
		}
	}
	if len(text) > maxLabelBytes {
		return fmt.Errorf("label %.40q is longer than %d bytes", text, maxLabelBytes)
	}
	*l = label(strings.TrimSpace(text))
	return nil
}

// outcomes converts an item that has a request ID to journal records.
func (it *item) outcomes(values map[string]float64, now time.Time) (list []*weirv1.RequestFeedback, err error) {
	if len(it.Labels) > 0 && (it.Label != "" || it.Record != nil) {
		return nil, errors.New("'labels' has a label for each record of the request; remove 'label' and 'record'")
	}
	add := func(record *uint32, name string, l label, value float64) {
		list = append(list, &weirv1.RequestFeedback{
			Id: HashID(it.ID), Record: record, Time: uint64(now.UnixMicro()), Name: name, Label: string(l), Value: value,
		})
	}
	if it.Label != "" {
		add(it.Record, "", it.Label, 0)
	}
	for i, l := range it.Labels {
		record := uint32(i)
		if l != "" {
			add(&record, "", l, 0)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		add(it.Record, name, "", values[name])
	}
	if len(list) == 0 {
		return nil, errors.New(`the item has no outcome; add the true "label", or "values" such as {"clicked": true}`)
	}
	return list, nil
}
