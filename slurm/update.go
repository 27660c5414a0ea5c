package slurm

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Keyword resolves an scontrol word to one of keywords, or returns "". It ignores case. An abbreviation selects the
// first keyword with that prefix.
func Keyword(word string, keywords ...string) string {
	word = strings.ToLower(word)
	i := slices.Index(keywords, word)
	if i < 0 {
		i = slices.IndexFunc(keywords, func(keyword string) bool { return strings.HasPrefix(keyword, word) })
	}
	if i < 0 || word == "" {
		return ""
	}
	return keywords[i]
}

// Update is a parsed 'scontrol update' command, which changes either jobs or nodes.
type Update struct {
	// Jobs is a list of ids, or "Name=" and a name.
	Jobs string
	// Job is nil in a node update.
	Job   *weirv1.JobChange
	Nodes []string
	// Drain is the request for each of Nodes, without the node name. It is nil if the nodes return to service.
	Drain *weirv1.DrainNodeRequest
}

// ParseUpdate parses words of the form Key=Value. The first pair may be two words, as in "job 17".
func ParseUpdate(words []string, now time.Time) (Update, error) {
	if len(words) > 1 && !strings.Contains(words[0]+words[1], "=") {
		words = slices.Concat([]string{words[0] + "=" + words[1]}, words[2:])
	}
	for _, entities := range [][]string{{"jobid", "nodename"}, {"name", "jobname"}} {
		for i, word := range words {
			key, value, _ := strings.Cut(word, "=")
			rest := slices.Delete(slices.Clone(words), i, i+1)
			switch Keyword(key, entities...) {
			case "jobid":
				return parseJobUpdate(value, rest, now)
			case "name", "jobname":
				return parseJobUpdate("Name="+value, rest, now)
			case "nodename":
				return parseNodeUpdate(value, rest)
			}
		}
	}
	return Update{}, errors.New("No valid entity in update command\nInput line must include \"NodeName\" or \"JobId\"") //lint:ignore ST1005 Slurm's wording
}

func unsupportedError(word, supported string) error {
	return fmt.Errorf("Update of this parameter is not supported: %s\nRequest aborted: Weir can update %s", word, supported)
}

func parseJobUpdate(jobs string, words []string, now time.Time) (Update, error) {
	if len(words) == 0 {
		return Update{}, errors.New("No changes specified") //lint:ignore ST1005 Slurm's wording
	}
	change := &weirv1.JobChange{Verb: weirv1.JobChange_VERB_UPDATE}
	for _, word := range words {
		if err := setJobKey(change, word, now); err != nil {
			return Update{}, err
		}
	}
	return Update{Jobs: jobs, Job: change}, nil
}

func setJobKey(change *weirv1.JobChange, word string, now time.Time) (err error) {
	key, value, hasValue := strings.Cut(word, "=")
	if sign := key[len(strings.TrimRight(key, "+-")):]; sign != "" { // as in TimeLimit+=30
		key, value = strings.TrimSuffix(key, sign), sign+value
	}
	if !hasValue {
		key = ""
	}
	keywords := []string{
		"timelimit", "qos", "priority", "jobname", "name", "comment", "dependency", "starttime", "eligibletime", "arraytaskthrottle", "requeue",
	}
	switch Keyword(key, keywords...) {
	case "timelimit":
		err = setTimeLimit(change, value)
	case "qos", "priority":
		value = strings.ToLower(value)
		if !slices.Contains([]string{"low", "normal", "high"}, value) {
			err = errors.New("use low, normal or high; within a priority, jobs are ordered by fair share and age")
		}
		change.Priority = &value
	case "jobname", "name":
		change.Name = &value
	case "comment":
		change.Comment = &value
	case "dependency":
		if value == "0" {
			value = ""
		}
		change.Dependency = &value
	case "starttime", "eligibletime":
		var begin time.Time
		begin, err = ParseTime(value, now, Future)
		change.Begin = timestamppb.New(begin)
	case "arraytaskthrottle":
		count, parseErr := strconv.ParseUint(value, 10, 31)
		change.ArrayThrottle = new(uint32(count))
		if parseErr != nil {
			err = errors.New("expected the maximum number of concurrent array tasks, or 0 for no limit")
		}
	case "requeue":
		change.Requeue = new(value == "1")
		if value != "0" && value != "1" {
			err = errors.New("use 0 or 1")
		}
	default:
		return unsupportedError(word, "TimeLimit, QOS, JobName, Comment, Dependency, StartTime, ArrayTaskThrottle and Requeue")
	}
	if err != nil {
		return fmt.Errorf("scontrol: error: Invalid %s value: %w", key, err)
	}
	return nil
}

// setTimeLimit parses an absolute time limit or, if value has a sign, an adjustment.
func setTimeLimit(change *weirv1.JobChange, value string) error {
	limit, err := ParseDuration(strings.TrimPrefix(strings.TrimPrefix(value, "+"), "-"))
	switch {
	case strings.HasPrefix(value, "+"):
		change.MoreTimeMs = limit.Milliseconds()
	case strings.HasPrefix(value, "-"):
		change.MoreTimeMs = -limit.Milliseconds()
	default:
		change.TimeLimitMs = new(uint64(limit.Milliseconds()))
	}
	return err
}

func parseNodeUpdate(list string, words []string) (Update, error) {
	var state, reason string
	for _, word := range words {
		switch key, value, _ := strings.Cut(word, "="); Keyword(key, "state", "reason") {
		case "state":
			state = value
		case "reason":
			reason = strings.Trim(value, `"`)
		default:
			return Update{}, unsupportedError(word, "State and Reason; 'weir node label' sets partition and features")
		}
	}
	nodes, err := ExpandHosts(list)
	if err != nil || len(nodes) == 0 {
		return Update{}, errors.Join(errors.New("slurm_update error: Invalid node name specified"), err)
	}
	update := Update{Nodes: nodes, Drain: &weirv1.DrainNodeRequest{Reason: reason}}
	switch Keyword(state, "drain", "down", "resume", "undrain", "idle") {
	case "":
		//lint:ignore ST1005 Slurm's wording
		return Update{}, fmt.Errorf("Invalid input: State=%s\nRequest aborted\nValid states are: DRAIN DOWN RESUME UNDRAIN IDLE", state)
	case "down": // Stop its jobs immediately.
		update.Drain.Deadline = durationpb.New(0)
	case "resume", "undrain", "idle":
		return Update{Nodes: nodes}, nil
	}
	if reason == "" {
		return Update{}, errors.New("You must specify a reason when DOWNING or DRAINING a node. Request denied") //lint:ignore ST1005 Slurm's wording
	}
	return update, nil
}
