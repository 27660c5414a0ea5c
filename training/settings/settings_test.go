package settings_test

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/weir-ml/weir/training/settings"
	"github.com/weir-ml/weir/workflow"
)

var severities = []settings.Severity{settings.Conflict, settings.LateConflict, settings.Mistake, settings.NoEffect, settings.Risk}

func TestEverySettingHasOneRow(t *testing.T) {
	train, replicate := workflow.OperatorNamed("train").Settings, workflow.OperatorNamed("replicate").Settings
	for _, s := range slices.Concat(train.Settings, replicate.Settings) {
		if settings.Named(s.Name).Name != s.Name {
			t.Errorf("%s has no row; see \"Add a training setting\" in CONTRIBUTING.md", s.Name)
		}
	}
	seen := make(map[string]bool)
	for _, row := range settings.All() {
		inTrain := train.SettingNamed(row.Name) != nil
		if seen[row.Name] || (!inTrain && replicate.SettingNamed(row.Name) == nil) {
			t.Errorf("the row of %s is a duplicate, or names no setting", row.Name)
		}
		if inTrain == (row.InRefit == settings.NoRefit) {
			t.Errorf("%s: NoRefit must mark exactly the settings that train lacks", row.Name)
		}
		seen[row.Name] = true
	}
}

// Stored results are found only while their keys omit the same settings.
func TestCacheKeysOmitTheReleasedSettings(t *testing.T) {
	omitted := []string{
		"workers", "servers", "copies", "rebalance", "double_after", "verify_versions",
		"checkpoint_every", "checkpoint_every_written", "checkpoint_interval", "checkpoint_keep", "checkpoint_history",
	}
	names := append(slices.Clone(omitted), "checkpoint_without_a_row")
	for _, row := range settings.All() {
		names = append(names, row.Name)
	}
	for _, name := range names {
		if got := workflow.IsExecutionSetting(name); got != slices.Contains(omitted, name) {
			t.Errorf("IsExecutionSetting(%s) = %v", name, got)
		}
	}
}

// A feature that Of does not report, such as a misspelled Stated, would silently disable its rule.
func TestRulesAreWellFormed(t *testing.T) {
	reported := settings.Of(settings.Job{Stated: []string{}})
	if want := len(settings.AllFeatures()) + len(settings.All()); len(reported) != want {
		t.Errorf("%d of %d features are distinct", len(reported), want)
	}
	for _, severity := range severities {
		for _, rule := range settings.Rules(severity) {
			for _, feature := range slices.Concat([]settings.Feature{rule.Feature}, rule.Excludes, rule.Requires, rule.Given) {
				if _, ok := reported[feature]; !ok {
					t.Errorf("a rule names the unknown feature %s", feature.Name)
				}
			}
		}
	}
}

func TestFeaturesFromOtherStepsAreUnknown(t *testing.T) {
	for _, test := range []struct {
		config  string
		feature settings.Feature
		want    settings.Presence
	}{
		{`{}`, settings.Sync, settings.Present},
		{`{}`, settings.Stream, settings.Unknown},
		{`{"mode": "local"}`, settings.Sync, settings.Absent},
		{`{"mode": "${steps.a.mode}"}`, settings.Sync, settings.Unknown},
		{`{"clip_norm": "${steps.a.norm}"}`, settings.Clipping, settings.Present},
		{`{"accumulate": "${steps.a.count}"}`, settings.Accumulation, settings.Unknown},
		{`{"model": "${steps.a.model}"}`, settings.Trees, settings.Unknown},
		{`{"model": {"class": "net:Net"}}`, settings.RunningAverages, settings.Unknown},
		{`{"model": {"layers": [{"type": "dense"}]}}`, settings.RunningAverages, settings.Absent},
		{`{"model": {"layers": ["${steps.a.layer}"]}}`, settings.RunningAverages, settings.Unknown},
		{`{"model": {"layers": ["${steps.a.layer}", {"type": "batch_norm"}]}}`, settings.RunningAverages, settings.Present},
	} {
		var job settings.Job
		if err := json.Unmarshal([]byte(test.config), &job.Settings); err != nil {
			t.Fatal(err)
		}
		if got := settings.Of(job)[test.feature]; got != test.want {
			t.Errorf("%s: %s has presence %d, want %d", test.config, test.feature.Name, got, test.want)
		}
	}
}

func TestTasksRefuseConflictsButNotMistakes(t *testing.T) {
	for config, isRefused := range map[string]bool{
		`{"codec": "topk"}`:                                                       true,
		`{"codec": "topk", "mode": "ssp"}`:                                        false,
		`{"mode": "async", "clip_norm": 1}`:                                       true,
		`{"mode": "async", "double_after": 2}`:                                    false,
		`{"mode": "local", "optimizer": {"name": "adagrad"}}`:                     false,
		`{"model": {"trees": {}}}`:                                                false,
		`{"model": {"trees": {}}, "optimizer": {"name": "sgd"}}`:                  true,
		`{"data": {"stream": {}}, "epochs": 10}`:                                  false,
		`{"data": {"stream": {}}, "validation": {}}`:                              true,
		`{"data": {"stream": {}}, "optimizer": {"schedule": {"name": "cosine"}}}`: true,
		`{"data": {"schema": {"weight": "w"}}, "model": {"command": ["plugin"]}}`: true,
	} {
		if _, err := workflow.DecodeTrain(config); (err != nil) != isRefused {
			t.Errorf("%s: got %v, want a refusal: %v", config, err, isRefused)
		}
	}
}
