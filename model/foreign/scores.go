package foreign

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model"
)

// ConfigFile is the configuration of a Transformers model.
const ConfigFile = "config.json"

// ReadScores is DescribeScores for a registered model.
func (d *Description) ReadScores(ctx context.Context, store blob.Store) error {
	return d.DescribeScores(func(name string) ([]byte, error) {
		return cas.New(store).Get(ctx, d.Files[name].Digest, d.Files[name].Bytes)
	})
}

// DescribeScores sets Signature.Scores if the model is a Transformers model with several independent labels or targets. read
// returns one of the model's files. The result is derived rather than stored, so that it does not affect the digest, and
// versions of earlier releases have it too.
func (d *Description) DescribeScores(read func(name string) ([]byte, error)) error {
	if !d.hasScores(d.Signature) {
		return nil
	}
	content, err := read(ConfigFile)
	if err != nil {
		return err
	}
	var config struct {
		ProblemType string         `json:"problem_type"`
		Labels      map[string]any `json:"id2label"`
	}
	if err := json.Unmarshal(content, &config); err != nil {
		return fmt.Errorf("%s: %w", ConfigFile, err)
	}
	names := d.ScoreNames
	if count := int(d.Signature.Outputs[1].Shape[0]); len(names) != count {
		names = labelsOf(config.Labels, count)
	}
	s := *d.Signature
	s.Scores = &model.Scores{ProblemType: cmp.Or(config.ProblemType, model.MultiLabel), Names: names}
	d.Signature = &s
	return nil
}

// TreatsScoresAsClasses reports whether the model's independent scores were registered as the probabilities of mutually
// exclusive classes, as release 1.2.0 did if classes were named.
func (d *Description) TreatsScoresAsClasses() bool {
	return d.Declared != nil && d.hasScores(d.Declared) && !d.hasScores(d.Signature)
}

func (d *Description) hasScores(s *model.Signature) bool {
	if d.Runtime != Transformers || len(s.Outputs) != 2 || s.Outputs[0].Name != model.LabelOutput {
		return false
	}
	p := s.Outputs[1]
	return p.Name == model.ScoresOutput && len(p.Shape) == 1 && p.Shape[0] > 0 && p.Shape[0] <= maxScores
}

// maxScores bounds the names that are generated for a shape, which comes from a client.
const maxScores = 1 << 20

// labelsOf returns the labels of an id2label in order, as the runtime names them.
func labelsOf(byID map[string]any, count int) []string {
	labels, counts := make([]string, count), make(map[string]int)
	for i := range labels {
		labels[i] = fmt.Sprintf("LABEL_%d", i) // The library does not save its default.
		if label, exists := byID[strconv.Itoa(i)]; exists {
			labels[i] = fmt.Sprint(label)
		}
		counts[labels[i]]++
	}
	for i, label := range labels {
		if counts[label] > 1 {
			labels[i] = fmt.Sprintf("%s (%d)", label, i)
		}
	}
	return labels
}
