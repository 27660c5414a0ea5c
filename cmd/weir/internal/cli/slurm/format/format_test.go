package format

import (
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/slurm"
)

var rewrite = flag.Bool("rewrite", false, "rewrite the transcripts in testdata")

// cluster is the fixture that the transcripts query.
type cluster struct {
	jobs  []*weirv1.Job
	nodes []*weirv1.Node
	view  View
}

func loadCluster(t testing.TB) cluster {
	t.Helper()
	var jobs weirv1.ListJobsResponse
	var nodes weirv1.ListNodesResponse
	if err := prototext.Unmarshal(read(t, "testdata/jobs.textproto"), &jobs); err != nil {
		t.Fatal(err)
	}
	if err := prototext.Unmarshal(read(t, "testdata/nodes.textproto"), &nodes); err != nil {
		t.Fatal(err)
	}
	uid := func(name string) string { return map[string]string{"ann": "1000", "bo": "1001"}[name] }
	return cluster{jobs.GetJobs(), nodes.GetNodes(), View{Now: time.Unix(1800000100, 0).UTC(), Me: "ann@example.org", Login: "ann", UID: uid}}
}

func read(t testing.TB, path string) []byte {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// listJobs emulates the coordinator's ListJobs.
func (c cluster) listJobs(request *weirv1.ListJobsRequest) []*weirv1.Job {
	return slices.DeleteFunc(slices.Clone(c.jobs), func(j *weirv1.Job) bool {
		if len(request.GetJobs()) > 0 {
			return !slices.ContainsFunc(request.GetJobs(), func(id *weirv1.JobID) bool { return id.GetId() == j.GetId() || id.GetId() == j.GetArrayId() })
		}
		endedTooEarly := j.GetEndedAt() != nil && (request.GetEndedSince() == nil || j.GetEndedAt().GetSeconds() < request.GetEndedSince().GetSeconds())
		return endedTooEarly || !matchesAny(request.GetUsers(), j.GetUser())
	})
}

// call runs a command and returns its output.
func (c cluster) call(words []string) (output string, warnings []string, err error) {
	if format, ok := strings.CutPrefix(words[0], "SLURM_TIME_FORMAT="); ok {
		c.view.TimeFormat, words = format, words[1:]
	}
	line, err := map[string]slurm.Options{"squeue": QueueOptions, "sacct": AccountingOptions, "sinfo": InfoOptions, "scancel": QueueOptions, "sacctmgr": AssociationOptions}[words[0]].Parse(words[1:])
	if err != nil {
		return "", nil, err
	}
	switch words[0] {
	case "squeue":
		queue, err := NewQueue(line)
		if err != nil {
			return "", nil, err
		}
		output, err = queue.Print(c.listJobs(queue.Request(c.view)), c.view)
		return output, queue.Warnings(), err
	case "sacct":
		accounting, err := NewAccounting(line, "", c.view.Now)
		if err != nil {
			return "", nil, err
		}
		output, err = accounting.Print(c.listJobs(accounting.Request(c.view)), c.view)
		return output, accounting.Warnings(), err
	case "sinfo":
		info, err := NewInfo(line)
		if err != nil {
			return "", nil, err
		}
		output, err = info.Print(c.nodes, c.view)
		return output, info.Warnings(), err
	case "sacctmgr":
		output, err = Associations(line, []string{"vision", "main", "vision"}, c.view)
		return output, nil, err
	case "scancel":
		filter, _ := NewFilter(line)
		filter.IDs, err = slurm.ParseJobIDs(strings.Join(line.Args, ","))
		for _, target := range filter.Targets(c.jobs, c.view) {
			output += target.ID.String() + "\n"
		}
		return output, nil, err
	}
	return c.show(words[0], line.Args)
}

func (c cluster) show(entity string, names []string) (output string, missing []string, err error) {
	entity, oneLine := strings.CutSuffix(entity, "-o")
	show := Show{c.view, oneLine}
	switch entity {
	case "nodes":
		output, missing = show.Nodes(c.nodes, names)
	case "partitions":
		output, missing = show.Partitions(c.nodes, names)
	default:
		var filter Filter
		filter.IDs, err = slurm.ParseJobIDs(strings.Join(names, ","))
		output = show.Jobs(c.jobs, filter)
		if entity == "steps" {
			output = show.Steps(c.jobs, filter)
		}
	}
	return output, missing, err
}

var word = regexp.MustCompile(`'[^']*'|\S+`)

func split(command string) []string {
	words := word.FindAllString(command, -1)
	for i := range words {
		words[i] = strings.Trim(words[i], "'")
	}
	return words
}

// TestTranscripts runs each line that starts with "$ " and compares the output with the lines that follow. Package
// test/e2e compares the commands with a real Slurm.
func TestTranscripts(t *testing.T) {
	c := loadCluster(t)
	for _, name := range []string{"squeue", "sacct", "sinfo", "scontrol"} {
		path := filepath.Join("testdata", name+".txt")
		var all strings.Builder
		for _, want := range strings.Split("\n"+strings.TrimSuffix(string(read(t, path)), "\n"), "\n$ ")[1:] {
			command, _, _ := strings.Cut(want, "\n")
			output, warnings, err := c.call(split(command))
			if err != nil {
				warnings = append(warnings, err.Error())
			}
			for _, warning := range warnings {
				output += "! " + warning + "\n"
			}
			got := command + "\n" + output
			all.WriteString("$ " + got)
			if got != want+"\n" && !*rewrite {
				t.Errorf("got\n%swant\n%s", got, want)
			}
		}
		if *rewrite {
			if err := os.WriteFile(path, []byte(all.String()), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// FuzzCommands checks that no command line causes a panic.
func FuzzCommands(f *testing.F) {
	c := loadCluster(f)
	for _, seed := range []string{"-o %.5i|%j -S -t", "-O name:.9x,all", "-o all%-3 -T -S now-1day", "-j 3_[1-2].0 -s", "-o % -t idle&drain"} {
		f.Add(seed)
	}
	f.Fuzz(func(_ *testing.T, options string) {
		for _, command := range []string{"squeue", "sacct", "sinfo"} {
			_, _, _ = c.call(append([]string{command}, strings.Fields(options)...))
		}
	})
}
