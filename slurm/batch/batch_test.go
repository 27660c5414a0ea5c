package batch_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/slurm"
	"github.com/weir-ml/weir/slurm/batch"
)

var noon = time.Date(2026, 3, 4, 12, 0, 0, 0, time.UTC)

// read builds a request from command lines. Later lines take precedence.
func read(lines ...string) (*batch.Request, error) {
	var sources [][]slurm.Setting
	for _, text := range lines {
		line, err := batch.SbatchOptions.Parse(strings.Fields(text))
		if err != nil {
			return nil, err
		}
		sources = append(sources, line.Settings)
	}
	return batch.Read(noon, sources...)
}

func specOf(t *testing.T, line string) *weirv1.JobSpec {
	t.Helper()
	request, err := read(line)
	if err != nil {
		t.Fatalf("%s: %v", line, err)
	}
	return request.Spec
}

// outcome formats a result, or an error on a single line.
func outcome(result any, err error) string {
	if err != nil {
		return strings.ReplaceAll(err.Error(), "\n", " / ")
	}
	return fmt.Sprint(result)
}

func TestOptionsBecomeASpec(t *testing.T) {
	for lines, want := range map[string]string{
		"-J a -t 1-2 -N 2-4 -n 8 -c 3":       `name:"a" time_limit_ms:93600000 nodes:2 tasks:8 cpus_per_task:3`,
		"--mem 1G; --mem-per-cpu 5":          `memory_per_cpu:5242880`,
		"--mem=0":                            `all_memory:true`,
		"--requeue; --no-requeue":            `requeue:false`,
		"-t 5 --signal B:10@30":              `time_limit_ms:300000 warning:{name:"SIGUSR1" target:TARGET_BATCH} warning_ms:30000`,
		"-t 5 --signal TERM":                 `time_limit_ms:300000 warning:{name:"SIGTERM"} warning_ms:60000`,
		"--gres fpga --gpus-per-node h100:2": `gres:"fpga,gpu:h100:2"`,
		"-w n[1-2] -x m --open-mode=append":  `required_nodes:["n1","n2"] excluded_nodes:"m" append:true`,
		"-N 4 -n 2":                          `nodes:2 tasks:2`,
	} {
		request, err := read(strings.Split(lines, ";")...)
		wantSpec := new(weirv1.JobSpec)
		if err := errors.Join(err, prototext.Unmarshal([]byte(want), wantSpec)); err != nil {
			t.Fatalf("%s: %v", lines, err)
		}
		if !proto.Equal(request.Spec, wantSpec) {
			t.Errorf("%s: got %v, want %v", lines, request.Spec, wantSpec)
		}
	}
}

func TestUsageErrorsMatchSlurm(t *testing.T) {
	for line, want := range map[string]batch.UsageError{
		"--mem x":                 {Text: "Invalid --mem specification", Code: 255},
		"-t soon":                 {Text: "Invalid --time specification", Code: 255},
		"--signal X:USR1":         {Text: "Invalid --signal specification", Code: 255},
		"-n 0":                    {Text: `Invalid numeric value "0" for --ntasks.`, Code: 1},
		"-N 3-2":                  {Text: `"3-2" is not a valid node count`, Code: 255},
		"--gres gpu:a:b":          {Text: batch.BadGres, Code: 1},
		"--mem 1 --mem-per-cpu 1": {Text: "--mem, --mem-per-cpu, and --mem-per-gpu are mutually exclusive.", Code: 1, Fatal: true},
		"--nodefile hosts":        {Text: "--nodefile is not supported; use --nodelist", Code: 1},
	} {
		var got batch.UsageError
		if _, err := read(line); !errors.As(err, &got) || got != want {
			t.Errorf("%s: %v (%+v), want %+v", line, err, got, want)
		}
	}
}

// Every option is documented, noted as ignored, or rejected, except for a few that request Weir's default behavior.
func TestNoOptionIsDroppedSilently(t *testing.T) {
	defaultBehavior := []string{"use-min-nodes", "ignore-pbs", "wait-all-nodes", "exact", "whole", "preserve-env", "no-bell"}
	for _, options := range []slurm.Options{batch.SbatchOptions, batch.SrunOptions, batch.SallocOptions} {
		letters := make(map[byte]string)
		for _, option := range options {
			if other := letters[option.Short]; option.Short != 0 && other != "" {
				t.Errorf("-%c is both --%s and --%s", option.Short, other, option.Long)
			}
			letters[option.Short] = option.Long
			request, err := batch.Read(noon, []slurm.Setting{{Name: option.Long, Value: "x"}})
			if option.Help == "" && err == nil && len(request.Notes) == 0 && !slices.Contains(defaultBehavior, option.Long) {
				t.Errorf("--%s is silently ignored", option.Long)
			}
		}
	}
}

func TestDirectives(t *testing.T) {
	for body, want := range map[string]string{
		"#SBATCH -J a # why\n\n# words\n#SBATCH --mem=1 -n2\n": "[{job-name a} {mem 1} {ntasks 2}] []",
		`#SBATCH --comment="a # b" -J 'it"s' -o a\ b`:          `[{comment a # b} {job-name it"s} {output a b}] []`,
		"##SBATCH -n2\n #SBATCH -n3\n# SBATCH -n4\n":           "[] []",
		"#SBATCH -n2\ntrue\n#SBATCH -n3\n":                     "[{ntasks 2}] [the #SBATCH in line 4 is ignored because it follows a command]",
		"#PBS -l nodes=2\n":                                    "[] [line 2 is ignored: #PBS and #BSUB directives are not supported; use #SBATCH]",
		"#SBATCH -J a b\n":                                     "Invalid directive found in batch script: b",
		"#SBATCH -J 'a\n":                                      "line 2 of the script: unmatched '",
		"#SBATCH --colour\n":                                   "unrecognized option '--colour'",
	} {
		settings, notes, err := batch.Directives([]byte("#!/bin/sh\n" + body))
		if got := outcome(fmt.Sprint(settings, notes), err); got != want {
			t.Errorf("%q: %s, want %s", body, got, want)
		}
	}
}

func TestInterpreterHasOneArgument(t *testing.T) {
	for script, want := range map[string][]string{
		"#!/bin/sh\ntrue": {"/bin/sh"}, "#! /usr/bin/env  python3 -u \n": {"/usr/bin/env", "python3 -u"}, "#!\n": {},
	} {
		if got := batch.Interpreter([]byte(script)); !slices.Equal(got, want) {
			t.Errorf("%q is run by %q, want %q", script, got, want)
		}
	}
}

func TestDependencies(t *testing.T) {
	for text, want := range map[string]string{
		"afterok:1:2_3,singleton": "afterok:1(unfulfilled),afterok:2_3(unfulfilled),singleton(unfulfilled)",
		"after:4+30?afterany:5_*": "after:4+30(unfulfilled)?afterany:5(unfulfilled)",
		"7":                       "afterany:7(unfulfilled)",
		"":                        "",
		"afterok:":                batch.BadDependency,
		"afterok:1+5":             batch.BadDependency,
		"afterok:1,after:2?7":     batch.BadDependency,
		"before:1":                batch.BadDependency,
	} {
		list, anyOf, err := batch.ParseDependency(text)
		if got := outcome(batch.FormatDependency(list, anyOf), err); !strings.HasSuffix(got, want) || (err == nil && got != want) {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}

func TestDependenciesAreBounded(t *testing.T) {
	if list, _, err := batch.ParseDependency(strings.Repeat("singleton,aftercorr:17:17,", 100) + "aftercorr:17_0"); err != nil || len(list) != 3 {
		t.Errorf("three repeated dependencies: got %d, %v", len(list), err)
	}
	for kind, limit := range map[string]int{batch.AfterOK: batch.MaxDependencies, batch.AfterCorr: batch.MaxAfterCorr} {
		ids := make([]string, limit)
		for i := range ids {
			ids[i] = fmt.Sprint(i + 1)
		}
		text := kind + ":" + strings.Join(ids, ":")
		_, _, atLimit := batch.ParseDependency(text)
		if _, _, overLimit := batch.ParseDependency(text + ":99999"); atLimit != nil || overLimit == nil {
			t.Errorf("%d of %s: %v; one more: %v", limit, kind, atLimit, overLimit)
		}
	}
}

func TestArrays(t *testing.T) {
	for text, want := range map[string]string{
		"0-9:3%2": "[0 3 6 9] from 0 to 9 by 3, 2 at once", "8,1,2": "[1 2 8] from 1 to 8 by 1, 0 at once", "5-2": batch.BadArray, "1000001": batch.BadArray,
	} {
		a, err := batch.ParseArray(text)
		got := outcome(fmt.Sprintf("%v from %d to %d by %d, %d at once", batch.TasksOf(a), a.GetMin(), a.GetMax(), a.GetStride(), a.GetThrottle()), err)
		if !strings.HasSuffix(got, want) {
			t.Errorf("%s: %s, want %s", text, got, want)
		}
	}
	if set := (batch.Indices{}).With(3).With(900).Without(900).Without(3); len(set) != 0 {
		t.Errorf("the empty set has %d bytes", len(set))
	}
}

func TestFit(t *testing.T) {
	small, large := &weirv1.Resources{CpuMillis: 4000, MemoryBytes: 8 << 30}, &weirv1.Resources{CpuMillis: 8000, MemoryBytes: 64 << 30, Gpus: 4}
	for line, want := range map[string]string{
		"":                          "1 × 1 CPUs, 2G, 0 GPUs: tasks 1, CPUs 1",
		"-c 8":                      "1 × 8 CPUs, 64G, 0 GPUs: tasks 1, CPUs 8",
		"-n 9 --mem-per-cpu 100":    "2 × 5 CPUs, 500M, 0 GPUs: tasks 5,4, CPUs 5,4",
		"-n 5 --ntasks-per-node 2":  "3 × 2 CPUs, 4G, 0 GPUs: tasks 2(x2),1, CPUs 2(x2),1",
		"-G 8 --mem-per-gpu 1G":     "2 × 1 CPUs, 4G, 4 GPUs: tasks 1(x2), CPUs 1(x2)",
		"-G 4 --gpus-per-task 2":    "1 × 2 CPUs, 16G, 4 GPUs: tasks 2, CPUs 2",
		"-G 2 --cpus-per-gpu 3":     "1 × 6 CPUs, 48G, 2 GPUs: tasks 1, CPUs 6",
		"--mem 0":                   "1 × 1 CPUs, 8G, 0 GPUs: tasks 1, CPUs 1",
		"-N 1 -n 99 -O --mem 1":     "1 × 1 CPUs, 64M, 0 GPUs: tasks 99, CPUs 1",
		"-c 9":                      "CPU count per node can not be satisfied / the job needs 9 CPUs on a node, and the largest has 8 / " + batch.NotAvailable,
		"--mem 65G":                 "Memory specification can not be satisfied / the job needs 65G on a node, and the largest has 64G / " + batch.NotAvailable,
		"-N 3 -c 5 --mem 1G":        "the job needs 3 nodes with 5 CPUs and 1G each, but the cluster has only 2 such node(s) / " + batch.NotAvailable,
		"--gres fpga":               "the job needs 1 fpga device(s) per node, but no node has more than 0 / " + batch.BadGres,
		"-N 2 -w a":                 "--nodelist lists 1 node(s), but the job requests 2; list every node for the job, or select nodes by label with --constraint / " + batch.BadNodeCount,
		"-N 1 -n 3 --tasks-per-n 2": "3 tasks do not fit on 1 nodes with 2 tasks per node / " + batch.NotAvailable,
	} {
		spec := specOf(t, line)
		shape, err := batch.Fit(spec, []*weirv1.Resources{small, large, large})
		layout := new(weirv1.JobLayout)
		if err == nil {
			layout = batch.Layout(spec, make([]string, shape.Nodes), slices.Repeat([]*weirv1.Resources{shape.Each}, int(shape.Nodes)))
		}
		got := outcome(fmt.Sprintf("%d × %d CPUs, %s, %d GPUs: tasks %s, CPUs %s", shape.Nodes, shape.Each.GetCpuMillis()/1000,
			slurm.FormatSize(shape.Each.GetMemoryBytes()), shape.Each.GetGpus(), batch.Counts(layout.Tasks), batch.Counts(layout.Cpus)), err)
		if got != want {
			t.Errorf("%s: %s\nwant %s", line, got, want)
		}
	}
}

func TestWhere(t *testing.T) {
	nodes := []map[string]string{{"name": "a", "partition": "gpu", "gpu": "h100", "ib": "yes"}, {"name": "b", "gpu": "a100", "zone": "west"}}
	for line, want := range map[string]string{
		"-p gpu -x b":                    "partition=[gpu] name≠[b] ",
		"-p gpu,all":                     "",
		"-C h100|a100|v100&ib":           "gpu=[h100 a100] ib=[*] ",
		"-C zone=east --gres gpu:H100:1": "gpu=[*h100*] zone=[east] ",
		"-p long":                        batch.BadPartition,
		"-w c":                           batch.BadNodeName,
		"-C v100":                        batch.BadFeature,
		"-C h100|west":                   batch.BadFeature,
		"-C h100*2":                      batch.BadFeature,
	} {
		where, err := batch.Where(specOf(t, line), nodes)
		text := ""
		for _, w := range where {
			text += fmt.Sprint(w.Label, map[bool]string{false: "=", true: "≠"}[w.Not], w.Values, " ")
		}
		if got := outcome(text, err); !strings.HasSuffix(got, want) || (err == nil && got != want) {
			t.Errorf("%s: %s, want %s", line, got, want)
		}
	}
}

func TestPatterns(t *testing.T) {
	names := batch.Names{Job: 17, Name: "x", User: "ada", Array: &weirv1.JobArrayTask{Job: 9, Index: 3}, Node: "m1", Step: "2", Rank: 5}
	for pattern, want := range map[string]string{
		"%x-%u/%A_%3a.%j": "/w/x-ada/9_003.17", "/%N.%J.%s.%2t": "/m1.17.2.2.05", "100%% %q %": "/w/100% %q %", `\%j`: "/w/%j", "%99j": "/w/0000000017",
	} {
		if got := names.Expand(pattern, "/w"); got != want {
			t.Errorf("%s is %s, want %s", pattern, got, want)
		}
	}
}

func TestExport(t *testing.T) {
	shell := batch.ParseEnvironment([]string{"A=1", "B=2", "WEIR_TOKEN=t", "SLURM_JOB_ID=4", "CUDA_VISIBLE_DEVICES=3"}).Portable()
	for option, want := range map[string]string{"": "[A=1 B=2]", "NONE": "[]", "B,C=3,WEIR_TOKEN": "[B=2 C=3]", "ALL,A='x,y'": "[A='x,y' B=2]"} {
		if got := fmt.Sprint(shell.Export(option).List()); got != want {
			t.Errorf("--export=%s exports %s, want %s", option, got, want)
		}
	}
	if got := batch.WithoutValues("ALL,KEY='s,t',B"); got != "ALL,KEY,B" {
		t.Errorf("WithoutValues = %s, want only names", got)
	}
}

func TestStepsShareTheirJob(t *testing.T) {
	usage := batch.NewUsage(&weirv1.JobSpec{CpusPerTask: 2}, &weirv1.JobLayout{Nodes: []string{"a", "b"}, Cpus: []uint32{4, 2}, GpusPerNode: 2})
	var grants []*batch.Grant
	for i, c := range []struct{ step, want string }{
		{"tasks:3", "a[0 1][] b[2][] "},
		{"tasks:1", "waits"},
		{"tasks:3 overlap:true cyclic:true", "a[0 2][] b[1][] "},
		{"give", ""},
		{"tasks:6", "a[0 1 2 3][] b[4 5][] "}, // Each has one CPU, since two would not fit.
		{"give", ""},
		{"tasks:1 gpus_per_task:1", "a[0][0] "},
		{"tasks:1 gpus_per_task:1", "a[0][1] "},
		{"tasks:1 gpus_per_node:2", "b[0][0 1] "},
		{"tasks:7", batch.TooManyCPUs},
		{"tasks:7 overcommit:true", "a[0 1 2 3][] b[4 5 6][] "},
		{"gpus_per_node:3", batch.BadGres},
		{"nodes:3", "Only allocated 2 nodes asked for 3"},
	} {
		if c.step == "give" {
			for _, grant := range grants {
				usage.Release(grant)
			}
			grants = nil
			continue
		}
		step := new(weirv1.StepRequest)
		if err := prototext.Unmarshal([]byte(c.step), step); err != nil {
			t.Fatal(err)
		}
		grant, err := usage.Acquire(step)
		text := "waits"
		if grant != nil {
			text, grants = "", append(grants, grant)
			for _, node := range grant.Nodes {
				text += fmt.Sprintf("%s%v%v ", node.Name, node.Ranks, node.Gpus)
			}
		}
		if got := outcome(text, err); got != c.want {
			t.Errorf("step %d, %s: %s, want %s", i, c.step, got, c.want)
		}
	}
}

// Every script is either rejected or fits the nodes, with all its tasks assigned.
func FuzzScript(f *testing.F) {
	for _, line := range []string{"-N2 -n3 -c2 --mem=1G", "-G h100:4 --gpus-per-task=1 -C 'a|b&c=d'", "-a 0-9:2%4 -d afterok:1_2?after:3+4", "-o %3j%% --signal=B:USR1@5 -t 1"} {
		f.Add("#!/bin/sh\n#SBATCH " + line + "\n")
	}
	node := &weirv1.Resources{CpuMillis: 8000, MemoryBytes: 8 << 30, Gpus: 2}
	f.Fuzz(func(t *testing.T, script string) {
		settings, _, err := batch.Directives([]byte(script))
		if err != nil {
			return
		}
		request, err := batch.Read(noon, settings)
		if err != nil {
			return
		}
		spec := request.Spec
		batch.Interpreter([]byte(script))
		batch.Names{}.Files(spec)
		_, _ = batch.Where(spec, []map[string]string{{"name": "a"}}) // This call and the next must not panic.
		_, _ = batch.ParseArray(request.Value("array"))
		if _, err := proto.Marshal(spec); err != nil {
			t.Errorf("the spec cannot be marshaled: %v", err)
		}
		shape, err := batch.Fit(spec, []*weirv1.Resources{node, node, node})
		if err != nil {
			return
		}
		if shape.Nodes < 1 || shape.Nodes > 3 || shape.Each.CpuMillis < 1000 || shape.Each.CpuMillis > node.CpuMillis || shape.Each.MemoryBytes > node.MemoryBytes {
			t.Fatalf("%d nodes with %v", shape.Nodes, shape.Each)
		}
		placed := uint32(0)
		for _, tasks := range batch.Layout(spec, make([]string, shape.Nodes), slices.Repeat([]*weirv1.Resources{shape.Each}, int(shape.Nodes))).Tasks {
			placed += tasks
		}
		if placed != batch.Tasks(spec, shape.Nodes) {
			t.Errorf("%d of %d tasks have a node", placed, batch.Tasks(spec, shape.Nodes))
		}
	})
}

func FuzzDependency(f *testing.F) {
	f.Add("afterok:1:2_3,singleton")
	f.Add("after:4+30?5")
	f.Fuzz(func(t *testing.T, text string) {
		list, anyOf, err := batch.ParseDependency(text)
		if err != nil {
			return
		}
		formatted := batch.FormatDependency(list, anyOf)
		parsed, other, err := batch.ParseDependency(strings.ReplaceAll(formatted, "(unfulfilled)", ""))
		if err != nil || batch.FormatDependency(parsed, other) != formatted {
			t.Errorf("%q is written as %q, which is read as %v, %v", text, formatted, parsed, err)
		}
	})
}
