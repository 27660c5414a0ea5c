package state

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// runAliasStep moves the alias of a queued alias step and completes the step. An error is the reason for which it fails.
func (c change) runAliasStep(run *weirv1.Run, step *weirv1.Step) error {
	var config struct {
		Model, Data json.RawMessage
		Alias       string
	}
	if err := json.Unmarshal([]byte(step.Config), &config); err != nil {
		return fmt.Errorf("settings: %w", err)
	}
	if problem := workflow.CheckAlias(config.Alias); problem != "" {
		return errors.New(problem)
	}
	team := teamName(run.Team)
	visible := c.For(rbac.Teams{team})
	target, err := visible.modelTarget(config.Model)
	if config.Model == nil {
		target, err = visible.dataTarget(string(config.Data), slices.Concat(run.Names, c.rootRun(run).GetNames()))
	}
	if err != nil {
		return err
	}
	if owner := c.Owner(Object{Kind: target.Kind, Name: target.Name}, nil).Team; owner != team {
		return fmt.Errorf("%s belongs to team %s, which shares it read-only; only that team can move its aliases", target.Name, owner)
	}
	previous := c.nameRecord(target.Kind, target.Name).GetAliases()[config.Alias]
	c.moveAlias(target.Kind, target.Name, config.Alias, target.Version, run)
	return workflow.SucceedStep(run, step.Name, map[string]string{
		"name":     strconv.Quote(target.Name),
		"version":  strconv.FormatUint(target.Version, 10),
		"previous": strconv.FormatUint(previous, 10),
	}, c.now)
}

// modelTarget returns the registered version that the setting "model" holds.
func (m *Machine) modelTarget(value json.RawMessage) (*weirv1.NameUse, error) {
	var exported model.Exported
	if json.Unmarshal(value, &exported) != nil || exported.Version == 0 {
		return nil, errors.New("model: only a registered version can have an alias; reference the output of an export step")
	}
	if v := m.modelVersion(exported.Name, exported.Version); v == nil || v.Prefix != exported.Prefix {
		return nil, fmt.Errorf("model: %s@%d does not exist; list the versions with 'weir model ls'", exported.Name, exported.Version)
	}
	return &weirv1.NameUse{Kind: KindModel, Name: exported.Name, Version: exported.Version}, nil
}

// dataTarget returns the dataset version that the setting "data" holds. A name that was known at submission has been
// replaced by its content, and is found among names. One that a step has output is resolved now.
func (m *Machine) dataTarget(value string, names []*weirv1.NameUse) (*weirv1.NameUse, error) {
	var found *weirv1.NameUse
	for _, use := range names {
		if use.Kind != KindData || !isInput(use, map[string]string{"data": value}) || !m.hasVersion(KindData, use.Name, use.Version) {
			continue
		}
		if found != nil && (found.Name != use.Name || found.Version != use.Version) {
			return nil, fmt.Errorf("data: the run uses %s@%d and %s@%d, which have the same content; reference only one of them",
				found.Name, found.Version, use.Name, use.Version)
		}
		found = use
	}
	if found != nil {
		return found, nil
	}
	var text string
	_ = json.Unmarshal([]byte(value), &text) // Any other value is not a name.
	name, ok := workflow.ParseName(text)
	if !ok || name.OrNone {
		return nil, errors.New("data: only a registered version can have an alias; register the file with 'weir data add', and pass NAME@VERSION")
	}
	found, err := m.Find(KindData, name)
	if err != nil {
		return nil, errors.New("data: " + strings.TrimPrefix(err.Error(), ErrNotFound.Error()+": "))
	}
	return found, nil
}
