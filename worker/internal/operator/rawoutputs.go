package operator

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
)

// outputField returns the column for an output of an imported model.
func outputField(port model.Port) dataloader.Field {
	f := dataloader.Field{Name: port.Name, Quantity: true}
	switch datatype := port.Datatype; {
	case datatype == model.DatatypeText:
		f.Storage, f.Quantity = dataloader.StoreText, false
	case datatype == "BOOL":
		f.Storage, f.Quantity = dataloader.StoreBoolean, false
	case datatype == "FP64":
		f.Storage = dataloader.StoreNumber
	case strings.Contains(datatype, "INT"):
		f.Storage = dataloader.StoreInteger
	default:
		f.Storage = dataloader.StoreSingle
	}
	return dataloader.ListField(f, len(port.Shape))
}

// scoreLabels returns the labels in the configuration of a Transformers model, or nil for any other model. The signature
// lists labels only if they are mutually exclusive classes.
func scoreLabels(ctx context.Context, store blob.Store, d *foreign.Description) ([]string, error) {
	file, exists := d.Files["config.json"]
	if d.Runtime != foreign.Transformers || !exists {
		return nil, nil
	}
	content, err := cas.New(store).Get(ctx, file.Digest, file.Bytes)
	if err != nil {
		return nil, err
	}
	var config struct {
		Labels map[string]any `json:"id2label"`
	}
	if err := json.Unmarshal(content, &config); err != nil {
		return nil, fmt.Errorf("config.json: %w", err)
	}
	if config.Labels == nil { // The library does not save its default.
		return []string{"LABEL_0", "LABEL_1"}, nil
	}
	labels, counts := make([]string, len(config.Labels)), make(map[string]int)
	for i := range labels {
		labels[i] = fmt.Sprint(config.Labels[strconv.Itoa(i)])
		counts[labels[i]]++
	}
	for i, label := range labels {
		if counts[label] > 1 { // The runtime tells them apart in the same way.
			labels[i] = fmt.Sprintf("%s (%d)", label, i)
		}
	}
	return labels, nil
}
