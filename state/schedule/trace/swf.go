package trace

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/schedule/replay"
)

// The Standard Workload Format has a line of 18 numbers for each job, in which -1 means unknown. Lines that begin with a semicolon are
// comments, and some of those describe the machine.
// Source: Parallel Workloads Archive, version 2.2, https://www.cs.huji.ac.il/labs/parallel/workload/swf.html.

const swfFields = 18

// The zero-based indexes of the fields that are used.
const (
	swfJob                 = 0
	swfSubmit              = 1
	swfWait                = 2
	swfRun                 = 3
	swfProcessors          = 4
	swfRequestedProcessors = 7
	swfRequestedTime       = 8
	swfRequestedMemory     = 9
	swfStatus              = 10
	swfUser                = 11
	swfGroup               = 12
)

// swfBounds has the name and maximum of each used field. Times are in seconds, and memory is in kilobytes per CPU.
var swfBounds = [swfFields]struct {
	name string
	most float64
}{
	swfJob: {"job number", 1e15}, swfSubmit: {"submit time", horizon.Seconds()}, swfWait: {"wait time", maxTime.Seconds()},
	swfRun: {"run time", maxTime.Seconds()}, swfProcessors: {"allocated processors", MaxProcesses},
	swfRequestedProcessors: {"requested processors", MaxProcesses}, swfRequestedTime: {"requested time", 1e15},
	swfRequestedMemory: {"requested memory", 1 << 32}, swfStatus: {"status", 1e15}, swfUser: {"user", 1e15}, swfGroup: {"group", 1e15},
}

// Status values. swfContinued through swfLastFailed mark one part of a job that ran in several parts.
const (
	swfContinued  = 2
	swfLastFailed = 4
	swfCancelled  = 5
)

type swfParser struct {
	collector
	names                   interner
	numNodes, numProcessors int
	// seen has the job numbers read so far. The value is the index in the trace for a job that is assembled from parts,
	// and -1 otherwise.
	seen map[float64]int
}

func (s *swfParser) parseLine(text string) error {
	if comment, found := strings.CutPrefix(strings.TrimSpace(text), ";"); found {
		s.header(comment)
		return nil
	}
	words := strings.Fields(text)
	if len(words) < swfFields {
		return fmt.Errorf("a Standard Workload Format job has %d fields, but this line has %d; use -1 for unknown values, and start comment lines with ';'",
			swfFields, len(words))
	}
	var f [swfFields]float64
	for i, bound := range swfBounds {
		if bound.name == "" {
			continue
		}
		var err error
		if f[i], err = strconv.ParseFloat(words[i], 64); err != nil || !(f[i] <= bound.most) {
			return fmt.Errorf("field %d (%s) is %.40q; use a number up to %.0f, or -1 if it is unknown", i+1, bound.name, words[i], bound.most)
		}
	}
	return s.job(&f)
}

// header parses the machine size from a comment line. Some logs add words after the number.
func (s *swfParser) header(comment string) {
	key, value, _ := strings.Cut(comment, ":")
	var n int
	if _, err := fmt.Sscan(value, &n); err != nil || n <= 0 {
		return
	}
	switch strings.ToLower(strings.TrimSpace(key)) {
	case "maxnodes":
		s.numNodes = n
	case "maxprocs":
		s.numProcessors = n
	}
}

func (s *swfParser) job(f *[swfFields]float64) error {
	if s.seen == nil {
		s.seen = make(map[float64]int)
	}
	isPart := f[swfStatus] >= swfContinued && f[swfStatus] <= swfLastFailed
	if i, known := s.seen[f[swfJob]]; known && isPart {
		if i >= 0 { // Otherwise an earlier line has the job's totals.
			s.trace.Jobs[i].RunTime = min(s.trace.Jobs[i].RunTime+max(seconds(f[swfRun]), 0), maxTime)
		}
		return nil
	}
	s.seen[f[swfJob]] = -1
	processors := f[swfProcessors]
	if processors < 1 {
		processors = f[swfRequestedProcessors]
	}
	switch {
	case f[swfStatus] == swfCancelled && f[swfRun] <= 0:
		s.skip(NeverStarted)
	case f[swfSubmit] < 0 || f[swfRun] < 0:
		s.skip(NoTimes)
	case processors < 1:
		s.skip(NoCPUs)
	default:
		if isPart {
			s.seen[f[swfJob]] = len(s.trace.Jobs)
		}
		perUnit := schedule.Resources{CPUMillis: 1000, MemoryBytes: int64(max(f[swfRequestedMemory], 0)) << 10}
		return s.add(replay.Job{
			Team: s.owner(f[swfGroup]), User: s.owner(f[swfUser]), Submitted: seconds(f[swfSubmit]), RunTime: seconds(f[swfRun]),
			Limit:  max(seconds(min(f[swfRequestedTime], horizon.Seconds())), 0),
			Groups: []replay.Group{{Role: weirv1.Role_ROLE_COMMAND, Count: int(math.Ceil(processors)), Each: perUnit}},
		}, seconds(f[swfWait]))
	}
	return nil
}

func (s *swfParser) owner(id float64) string {
	if id < 0 {
		return anonymous
	}
	return s.names.intern(strconv.FormatFloat(id, 'f', -1, 64))
}

func seconds(x float64) time.Duration {
	if x < 0 {
		return unknown
	}
	return time.Duration(math.Round(x*1000)) * time.Millisecond
}

// end distributes the CPUs evenly over the nodes. If the header has only one of the two counts, each node has one
// CPU.
func (s *swfParser) end() (*Trace, error) {
	numNodes, numProcessors := s.numNodes, s.numProcessors
	numProcessors = cmp.Or(numProcessors, numNodes)
	if numNodes == 0 || numNodes > numProcessors {
		numNodes = numProcessors
	}
	if numNodes > MaxNodes || numProcessors > MaxNodes*maxCPUs {
		return nil, fmt.Errorf("the trace header declares %d processors in %d nodes, but the limit is %d nodes; correct MaxNodes and MaxProcs",
			numProcessors, numNodes, MaxNodes)
	}
	for i := range numNodes {
		s.trace.Nodes = append(s.trace.Nodes, node(i, schedule.Resources{CPUMillis: 1000 * portion(int64(numProcessors), numNodes, i)}))
	}
	return s.finish("swf"), nil
}
