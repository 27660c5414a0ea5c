// Package loggedrun validates and merges what external programs and users record in a run: parameters, tags and notes.
package loggedrun

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"unicode/utf8"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

const (
	// maxRunBytes limits the size of a logged run, which is stored as a single record.
	maxRunBytes = 4 << 20
	// MaxText limits the name and the value of a parameter or tag.
	MaxText = 64 << 10
)

// Check validates a new run that an external program logs without a workflow.
func Check(run *weirv1.Run) error {
	if len(run.Steps) > 0 || run.Schedule != "" || workflow.RunEnded(run.State) {
		return fmt.Errorf("%w: externally logged run %s cannot be created with steps, with a schedule or in a finished state", rules.ErrInvalid, run.Id)
	}
	if max(len(run.User), len(run.Workflow), len(run.Note)) > MaxText {
		return fmt.Errorf("%w: the user, workflow name and note of a run are each limited to %d bytes", rules.ErrInvalid, MaxText)
	}
	return CheckLog(run.Inputs, run.Tags, run.Logged)
}

// CheckLog validates the settings, tags and outputs that a program logs.
func CheckLog(settings, tags map[string]string, logged *weirv1.Logged) error {
	for _, values := range []map[string]string{settings, tags} {
		for name, value := range values {
			if name == "" || len(name) > MaxText || len(value) > MaxText || !utf8.ValidString(name) || !utf8.ValidString(value) {
				return fmt.Errorf("%w: %.50q: the name must not be empty, and the limit is %d bytes", rules.ErrInvalid, name, MaxText)
			}
		}
	}
	if size := proto.Size(&weirv1.Run{Inputs: settings, Tags: tags, Logged: logged}); size > maxRunBytes {
		return fmt.Errorf("%w: a run can have at most %d bytes of parameters, tags and names, got %d", rules.ErrInvalid, maxRunBytes, size)
	}
	return nil
}

// Merge returns the parameters, tags and metadata that a run would have after log. known holds its current
// parameters. The arguments are not modified.
func Merge(run *weirv1.Run, log *weirv1.RunLog, known map[string]string) (settings, tags map[string]string, logged *weirv1.Logged) {
	settings = make(map[string]string, len(known))
	tags = make(map[string]string, len(run.Tags))
	maps.Copy(settings, known)
	maps.Copy(settings, log.Settings)
	maps.Copy(tags, run.Tags)
	maps.Copy(tags, log.Tags)
	for _, name := range log.RemovedTags {
		delete(tags, name)
	}
	logged = cmp.Or(proto.CloneOf(run.Logged), new(weirv1.Logged))
	if log.Name != nil {
		logged.Name = *log.Name
	}
	if log.Deleted != nil {
		logged.DeletedAt = nil
		if *log.Deleted {
			logged.DeletedAt = new(timestamppb.Timestamp)
		}
	}
	if logged.Metrics == nil {
		logged.Metrics = make(map[string]*weirv1.LoggedMetric)
	}
	maps.Copy(logged.Metrics, log.Metrics)
	for _, data := range log.Data {
		matches := func(d *weirv1.LoggedData) bool { return d.Name == data.Name && d.Digest == data.Digest }
		if !slices.ContainsFunc(logged.Data, matches) {
			logged.Data = append(logged.Data, data)
		}
	}
	for _, model := range log.Models {
		if !slices.ContainsFunc(logged.Models, func(m *weirv1.LoggedModel) bool { return proto.Equal(m, model) }) {
			logged.Models = append(logged.Models, model)
		}
	}
	return settings, tags, logged
}

// CheckLabels validates the tags and the note of a run.
func CheckLabels(tags map[string]string, note string) error {
	if len(tags) > rules.MaxTags {
		return fmt.Errorf("a run can have at most %d tags, got %d", rules.MaxTags, len(tags))
	}
	for name, value := range tags {
		switch {
		case name == "":
			return errors.New("a tag needs a name; write name=value")
		case len(name) > rules.MaxTagName || len(value) > rules.MaxTagValue:
			return fmt.Errorf("tag %.50q: the limit is %d bytes for the name and %d for the value", name, rules.MaxTagName, rules.MaxTagValue)
		case !utf8.ValidString(name) || !utf8.ValidString(value):
			return fmt.Errorf("tag %.50q is not valid UTF-8", name)
		}
	}
	if len(note) > rules.MaxNote || !utf8.ValidString(note) {
		return fmt.Errorf("a note must be UTF-8 text of at most %d bytes", rules.MaxNote)
	}
	return nil
}
