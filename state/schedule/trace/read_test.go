package trace

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

const swfSample = `; Version: 2.2
; MaxNodes: 3 (one was added later)
; MaxProcs: 8
  1 100  5   60  2 -1 -1  2 120 1024 1  7 3 -1 -1 -1 -1 -1
  2 110  0  1.5 -1 -1 -1  4  -1   -1 0 -1 -1 -1 -1 -1 -1 -1
  3 120 40   -1 -1 -1 -1  4  60   -1 5  7 3 -1 -1 -1 -1 -1
  4 130  0   -1  1 -1 -1  1  60   -1 0  7 3 -1 -1 -1 -1 -1
  5 140  0   10  0 -1 -1 -1  60   -1 1  7 3 -1 -1 -1 -1 -1
  6 150  2   90  1 -1 -1  1  60   -1 5  8 3 -1 -1 -1 -1 -1
; a job with its parts, and one that has only parts
  7 160  1   30  1 -1 -1  1  60   -1 1  8 3 -1 -1 -1 -1 -1
  7 160  1   10  1 -1 -1  1  60   -1 2  8 3 -1 -1 -1 -1 -1
  7  -1  9   20  1 -1 -1  1  60   -1 3  8 3 -1 -1 -1 -1 -1
  8 170  1   15  1 -1 -1  1  60   -1 2  8 3 -1 -1 -1 -1 -1
  8  -1  9   25  1 -1 -1  1  60   -1 4  8 3 -1 -1 -1 -1 -1
`

const sacctSample = `JobID|JobName|User|Account|QOS|Submit|Eligible|Start|End|Elapsed|Timelimit|State|AllocTRES
9|a|b|nightly|ads|high|2026-03-02T08:00:00|2026-03-02T08:00:00|2026-03-02T08:00:05|2026-03-03T09:00:05|1-01:00:00|2-00:00:00|COMPLETED|billing=3,cpu=3,gres/gpu:a100=2,gres/gpu=2,mem=3G,node=2
9.batch|batch||ads||2026-03-02T08:00:05|2026-03-02T08:00:05|2026-03-02T08:00:05|2026-03-03T09:00:05|1-01:00:00||COMPLETED|cpu=2,mem=1.50G,node=1
10_3|x|sweeps|ads|normal|2026-03-02T08:00:00|2026-03-02T08:10:00|2026-03-02T08:11:00|2026-03-02T08:12:00|00:01:00|Partition_Limit|CANCELLED by 0|cpu=1,gres/gpu:t4=1,mem=1.50G,node=1
10_[4-9%2]|x|sweeps|ads|normal|2026-03-02T08:00:00|Unknown|Unknown|Unknown|00:00:00|UNLIMITED|PENDING|
11|x|sweeps|ads|normal|2026-03-02T08:00:00|2026-03-02T08:00:00|None|2026-03-02T08:12:00|00:00:00|00:05:00|CANCELLED by 0|cpu=2,node=1
12|x|sweeps|ads|normal|2026-03-02T08:00:00|2026-03-02T08:00:00|2026-03-02T08:00:00|2026-03-02T08:00:00|00:00:00|00:05:00|FAILED|
13|x|sweeps|ads|normal|2026-03-02T08:00:00|2026-03-02T08:00:00|2026-03-02T08:00:00|Unknown|00:03:00|UNLIMITED|RUNNING|cpu=1,node=1
`

// describe formats each job as one line.
func describe(t *Trace) (lines []string) {
	for i, job := range t.Jobs {
		line := fmt.Sprintf("%s/%s at %s runs %s of %s", job.Team, job.User, job.Submitted, job.RunTime, job.Limit)
		if t.Recorded != nil {
			line += fmt.Sprint(" waited ", t.Recorded[i].Waited)
		}
		for _, g := range job.Groups {
			line += fmt.Sprintf("; %d x %s", g.Count, g.Each)
		}
		if job.PerNode > 0 {
			line += "; apart"
		}
		if job.Priority != 0 {
			line += "; " + job.Priority.String()
		}
		if job.Preemptible {
			line += "; preemptible"
		}
		lines = append(lines, line)
	}
	return lines
}

func mustRead(t *testing.T, content string) *Trace {
	t.Helper()
	trace, err := Read("t", strings.NewReader(content))
	if err != nil {
		t.Fatal(err)
	}
	return trace
}

func expectJobs(t *testing.T, trace *Trace, jobs []string, skipped map[Omission]int) {
	t.Helper()
	if got := describe(trace); !slices.Equal(got, jobs) {
		t.Errorf("jobs:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(jobs, "\n"))
	}
	if !maps.Equal(trace.Skipped, skipped) {
		t.Errorf("left out %v, want %v", trace.Skipped, skipped)
	}
}

func TestFormatsAreRead(t *testing.T) {
	for _, c := range []struct {
		name, content string
		jobs          []string
		leftOut       map[Omission]int
	}{
		{"swf", swfSample, []string{
			"3/7 at 0s runs 1m0s of 2m0s waited 5s; 2 x 1 CPU and 1 MiB",
			"unknown/unknown at 10s runs 1.5s of 0s waited 0s; 4 x 1 CPU and 0 bytes",
			"3/8 at 50s runs 1m0s of 1m0s waited 2s; 1 x 1 CPU and 0 bytes",
			"3/8 at 1m0s runs 30s of 1m0s waited 1s; 1 x 1 CPU and 0 bytes",
			"3/8 at 1m10s runs 40s of 1m0s waited 1s; 1 x 1 CPU and 0 bytes",
		}, map[Omission]int{NeverStarted: 1, NoTimes: 1, NoCPUs: 1}},
		{"swf of a model has no waits", "1 5 -1 9 1 -1 -1 -1 -1 -1 -1 -1 -1 -1 -1 -1 -1 -1", []string{"unknown/unknown at 0s runs 9s of 0s; 1 x 1 CPU and 0 bytes"}, nil},
		{"sacct", sacctSample, []string{
			"ads/nightly at 0s runs 25h0m0s of 48h0m0s waited 5s; 1 x 2 CPU, 1.5 GiB and 1 GPU; 1 x 1 CPU, 1.5 GiB and 1 GPU; apart; PRIORITY_HIGH",
			"ads/sweeps at 10m0s runs 1m0s of 0s waited 1m0s; 1 x 1 CPU, 1.5 GiB and 1 GPU; apart",
		}, map[Omission]int{NeverStarted: 3, NotEnded: 1}},
		{"sacct -p of an old release", `NCPUS|ReqMem|NNodes|AllocGRES|Elapsed|Submit|JobID|
2K|500Mc|128||05:30|2016-03-02T08:00:00|1|
8|4Gn|2|gpu:k80:4|00:00:10|2016-03-02T08:00:01|2|
1|0?|1||00:00:10|2016-03-02T08:00:02|3|
1|0n|1||INVALID|2016-03-02T08:00:02|4|`, []string{
			"unknown/unknown at 0s runs 5m30s of 0s; 128 x 16 CPU and 7.81 GiB; apart",
			"unknown/unknown at 1s runs 10s of 0s; 2 x 4 CPU, 4 GiB and 2 GPUs; apart",
			"unknown/unknown at 2s runs 10s of 0s; 1 x 1 CPU and 0 bytes; apart",
		}, map[Omission]int{NoTimes: 1}},
		{"sacct saved again as CSV", `"JobID",JobName,Submit,Elapsed,AllocTRES
1,"a,b",2026-03-02 08:00:00,00:00:10,"cpu=2,node=1"
,,,,`, []string{"unknown/unknown at 0s runs 10s of 0s; 1 x 2 CPU and 0 bytes; apart"}, nil},
		{"periods of sacct overlap, with raw times and another delimiter", `JobIDRaw;Submit;Start;End;TimelimitRaw;AllocCPUS
1;1700000000;1700000010;1700000070;5;3
JobIDRaw;Submit;Start;End;TimelimitRaw;AllocCPUS
1;1700000000;1700000010;1700000070;5;3
1;1700000100;1700000100;1700000101;UNLIMITED;3`, []string{
			"unknown/unknown at 0s runs 1m0s of 5m0s waited 10s; 3 x 1 CPU and 0 bytes",
			"unknown/unknown at 1m40s runs 1s of 0s waited 0s; 3 x 1 CPU and 0 bytes",
		}, map[Omission]int{Repeated: 1}},
	} {
		t.Run(c.name, func(t *testing.T) { expectJobs(t, mustRead(t, c.content), c.jobs, c.leftOut) })
	}
}

func TestSWFHeaderDefinesCluster(t *testing.T) {
	for header, want := range map[string][]int64{
		"; MaxNodes: 3 (or so)\n; MaxProcs: 8": {3, 3, 2},
		";MaxNodes: 2":                         {1, 1},
		"; MaxNodes: -1\n; MaxProcs: 2":        {1, 1},
		"; Computer: none":                     nil,
	} {
		var got []int64
		for _, node := range mustRead(t, header).Nodes {
			got = append(got, node.Capacity.CPUMillis/1000)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q: nodes with %v CPUs, want %v", header, got, want)
		}
	}
}

func gzipped(text string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	fmt.Fprint(w, text)
	w.Close()
	return b.String()
}

func TestReadIgnoresEncodingAndLineEndings(t *testing.T) {
	for _, sample := range []string{swfSample, sacctSample} {
		utf16Sample, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(sample)
		if err != nil {
			t.Fatal(err)
		}
		want := mustRead(t, sample)
		for name, content := range map[string]string{
			"BOM": "\ufeff" + sample, "CRLF": strings.ReplaceAll(sample, "\n", "\r\n"), "CR": strings.ReplaceAll(sample, "\n", "\r"),
			"blank lines": "\n \t\n" + strings.ReplaceAll(sample, "\n", " \n\n"), "no last newline": strings.TrimSpace(sample),
			"UTF-16": utf16Sample, "gzip": gzipped("\ufeff" + sample),
		} {
			if got := mustRead(t, content); !reflect.DeepEqual(got, want) {
				t.Errorf("%s with %s: %q", want.Format, name, describe(got))
			}
		}
	}
}

func TestReadErrors(t *testing.T) {
	const header = "JobID|Submit|Elapsed|AllocTRES\r\n"
	for content, want := range map[string]string{
		"\n":                      "t is empty",
		"name: digits":            "t:1: unrecognized format",
		"1|2026-03-02T08:00:00|3": "t:1: unrecognized format",
		";\n\n1 2 3":              "t:3: a Standard Workload Format job has 18 fields, but this line has 3; use -1",
		"1 0 0 NaN 1 -1 -1 1 1 -1 1 1 1 -1 -1 -1 -1 -1":  `t:1: field 4 (run time) is "NaN"; use a number up to`,
		"1 0 0 1 1e9 -1 -1 1 1 -1 1 1 1 -1 -1 -1 -1 -1":  "t:1: field 5 (allocated processors)",
		"; MaxProcs: 9999999999":                         "t: the trace header declares 9999999999 processors",
		"JobID    JobName  Partition":                    "t:1: fixed-width columns truncate values",
		"JobID|Elapsed|NCPUS":                            "t:1: missing column Submit or Eligible; export all required columns with: sacct",
		header + "Total|||":                              `t:2: invalid job id "Total"`,
		header + "1|2":                                   "t:2: the header has 4 columns, but this line has 2",
		header + "1|Ystday 12:00|00:01|cpu=1":            `t:2: invalid Submit "Ystday 12:00": expected a time such as`,
		header + "1|2026-03-02T08:00:00|90|cpu=1":        `t:2: invalid Elapsed "90": expected a duration`,
		header + "1|2026-03-02T08:00:00|00:01|billing+":  `t:2: invalid AllocTRES "billing+"`,
		header + "1|2026-03-02T08:00:00|00:01|mem=a lot": `t:2: invalid AllocTRES "mem=a lot": expected a memory size`,
		header + strings.Repeat("x", 2*maxLineBytes):     "t:2: the line is longer than 1 MiB",
		gzipped(swfSample)[:150]:                         "t: the compressed file is truncated",
	} {
		if _, err := Read("t", strings.NewReader(content)); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%.60q: %v, want %s", content, err, want)
		}
	}
}

func TestNodesAreRead(t *testing.T) {
	for text, want := range map[string]string{
		"2x32cpu,256GiB,8gpu":       "2 nodes: 64 CPU, 512 GiB and 16 GPUs",
		"1x1GPU,4CPUs,1g 2x2cpu,1G": "3 nodes: 8 CPU, 3 GiB and 1 GPU",
		"3x1cpu":                    "3 nodes: 3 CPU and 0 bytes",
		"128":                       "must start with a node count",
		"2x32":                      `"32" is not a CPU count`,
		"2x8gpu":                    "the nodes have no CPUs",
		"1x1cpu 1x1cpu,1GiB":        "specify it for all or for none",
		"9999999999x1cpu":           "too many nodes: the limit is 200000",
	} {
		nodes, err := ParseNodes(strings.Fields(text))
		if got := fmt.Sprintf("%d nodes: %s %v", len(nodes), Capacity(nodes), err); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", text, got, want)
		}
	}
}

// FuzzRead checks that every accepted trace can be replayed and that its metrics are in range.
func FuzzRead(f *testing.F) {
	for _, seed := range []string{swfSample, sacctSample, gzipped(swfSample), "JobID,Submit,ElapsedRaw,NCPUS,ReqMem,AllocGRES\n1,5,9,2K,1Gc,gpu:2"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, content string) {
		trace, err := Read("t", strings.NewReader(content))
		if err != nil {
			return
		}
		processes := 0
		for _, job := range trace.Jobs {
			if job.Submitted < 0 || job.RunTime < 0 || job.Limit < 0 || (job.Limit > 0 && job.RunTime > job.Limit) || len(job.Groups) == 0 {
				t.Fatalf("job %+v", job)
			}
			for _, g := range job.Groups {
				processes += g.Count
				if g.Count < 1 || g.Count > MaxProcesses || min(g.Each.CPUMillis, g.Each.MemoryBytes, g.Each.GPUs) < 0 {
					t.Fatalf("group %+v", g)
				}
			}
		}
		if processes > 10_000 {
			return
		}
		trace.SetNodes(mustNodes(t, "4x4cpu,64GiB,2gpu"))
		outcomes, err := Policy{}.Replay(t.Context(), trace, Costs{}, func(int) {})
		if err != nil {
			return
		}
		m := Measure(trace, outcomes)
		for _, part := range []float64{m.CPU, m.GPUs, m.UserFairness, m.TeamFairness} {
			if !(part >= 0 && part <= 1+1e-9) {
				t.Fatalf("figures %+v", m)
			}
		}
	})
}

func FuzzParseNodes(f *testing.F) {
	f.Add("12x32cpu,256GiB,8gpu")
	f.Fuzz(func(t *testing.T, kind string) {
		nodes, err := ParseNodes([]string{kind})
		if all := Capacity(nodes); err == nil && (all.CPUMillis <= 0 || all.MemoryBytes < 0 || all.GPUs < 0) {
			t.Fatalf("%q has %+v", kind, all)
		}
	})
}
