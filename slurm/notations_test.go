package slurm

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/text/apijson"
)

// check compares the printed result of parsing each key of cases with its value. "!" means an error.
func check(t *testing.T, cases map[string]string, read func(text string) (any, error)) {
	t.Helper()
	for text, want := range cases {
		value, err := read(text)
		got := fmt.Sprint(value)
		if err != nil {
			got = "!"
		}
		if got != want {
			t.Errorf("%q is %s (%v), want %s", text, got, err, want)
		}
	}
}

var testOptions = Options{
	{Long: "noheader", Short: 'h'},
	{Long: "nodes", Short: 'N', Value: "N"},
	{Long: "nodelist", Short: 'w', Value: "HOSTS"},
	{Long: "node"},
	{Long: "jobs", Short: 'j', Value: "IDS", Optional: true},
	{Long: "user", Short: 'u', Value: "NAMES", Aliases: []string{"users"}, Variable: "USERS"},
}

func TestParseMatchesGetopt(t *testing.T) {
	check(t, map[string]string{
		"-hN2 a -w m1 b":      "{[{noheader } {nodes 2} {nodelist m1}] [a b]}",
		"--noh --nodel -h":    "{[{noheader } {nodelist -h}] []}",
		"--node --nodes=":     "{[{node } {nodes }] []}",
		"-j 7 -j8 --jobs=9":   "{[{jobs } {jobs 8} {jobs 9}] [7]}",
		"--us a --users b":    "{[{user a} {user b}] []}",
		"- -- -h":             "{[] [- -h]}",
		"--nod":               "option '--nod' is ambiguous; possibilities: '--nodes' '--nodelist' '--node'",
		"--what=1":            "unrecognized option '--what=1'",
		"--noheader=1":        "option '--noheader' doesn't allow an argument",
		"--nodel":             "option '--nodelist' requires an argument",
		"-hy":                 "invalid option -- 'y'",
		"-hN":                 "option requires an argument -- 'N'",
		"leading -h run -N 2": "{[{noheader }] [run -N 2]}",
	}, func(text string) (any, error) {
		parse := testOptions.Parse
		if rest, ok := strings.CutPrefix(text, "leading"); ok {
			parse, text = testOptions.ParseLeading, rest
		}
		line, err := parse(strings.Fields(text))
		if err != nil {
			return err, nil
		}
		return line, nil
	})
}

func TestCommandLineOverridesEnvironment(t *testing.T) {
	line := Line{Settings: testOptions.FromEnvironment(func(string) (string, bool) { return "a,b", true })}
	if got := line.List("user"); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("the environment gives %q", got)
	}
	line.Settings = append(line.Settings, Setting{"user", "c"})
	if line.Value("user") != "c" {
		t.Errorf("the command line gives %q", line.Value("user"))
	}
}

func TestDurations(t *testing.T) {
	check(t, map[string]string{
		"5": "00:05:00 5:00", "0:07": "00:00:07 0:07", "90:30": "01:30:30 1:30:30", "10:00:00": "10:00:00 10:00:00",
		"2-3": "2-03:00:00 2-03:00:00", "1-0:5": "1-00:05:00 1-00:05:00", "0-1:2:3": "01:02:03 1:02:03", "unlimited": "00:00:00 0:00",
		"": "!", "1h": "!", "1:2:3:4": "!", "1-": "!", "-2": "!", "4000000000-0": "!",
	}, func(text string) (any, error) {
		d, err := ParseDuration(text)
		return FormatDuration(d) + " " + FormatBrief(d), err
	})
}

func TestTimes(t *testing.T) {
	now := time.Date(2026, 3, 10, 14, 30, 0, 0, time.UTC)
	check(t, map[string]string{ // the result for Future, then for Past if it differs
		"now+60": "2026-03-10T14:31:00", "now-2days": "2026-03-08T14:30:00", "NOW+1hour": "2026-03-10T15:30:00",
		"2026-01-02": "2026-01-02T00:00:00", "2026-01-02T03:04": "2026-01-02T03:04:00", "010227": "2027-01-02T00:00:00",
		"tomorrow": "2026-03-11T00:00:00", "today": "2026-03-10T00:00:00", "01/02/27-10:00:05": "2027-01-02T10:00:05",
		"16:00": "2026-03-10T16:00:00 2026-03-09T16:00:00", "noon": "2026-03-11T12:00:00 2026-03-10T12:00:00",
		"4:15PM": "2026-03-10T16:15:00 2026-03-09T16:15:00", "01/02": "2027-01-02T00:00:00 2026-01-02T00:00:00",
		"": "!", "t": "!", "now+1year": "!", "25:00": "!", "2026-02-30": "!", "now+9999999999weeks": "!",
	}, func(text string) (any, error) {
		future, err := ParseTime(text, now, Future)
		past, _ := ParseTime(text, now, Past)
		return strings.Join(slices.Compact([]string{FormatTime(future), FormatTime(past)}), " "), err
	})
}

func TestSizes(t *testing.T) {
	check(t, map[string]string{
		"4000": "4000M", "4096": "4G", "1536m": "1.50G", "1.50G": "1.50G", "2GB": "2G", "1T": "1T", "1500K": "2M", "0": "0",
		"": "!", "G": "!", "-1": "!", "1e3": "!", "4X": "!", "4B": "!", "4GG": "!", "99999999P": "!",
	}, func(text string) (any, error) {
		bytes, err := ParseSize(text)
		return FormatSize(bytes), err
	})
}

func TestHosts(t *testing.T) {
	check(t, map[string]string{
		"m[1-3,7],login":  "[m1 m2 m3 m7 login] m[1-3,7],login",
		"g[08-10] g11":    "[g08 g09 g10 g11] g[08-11]",
		"n9,n10,n010":     "[n9 n10 n010] n[9-10,010]",
		"r[1-2]n[1-2]":    "[r1n1 r1n2 r2n1 r2n2] r1n[1-2],r2n[1-2]",
		"a[1-2].example":  "[a1.example a2.example] a1.example,a2.example",
		"m[2-1]":          "!",
		"m[1":             "!",
		"m1]":             "!",
		"m[0-4000000000]": "!",
		"[0-999][0-999]":  "!",
	}, func(text string) (any, error) {
		hosts, err := ExpandHosts(text)
		return fmt.Sprint(hosts, " ", CompressHosts(hosts)), err
	})
	if got := slices.SortedFunc(slices.Values([]string{"n10", "m", "n2"}), CompareHosts); !slices.Equal(got, []string{"m", "n2", "n10"}) {
		t.Errorf("the order is %q", got)
	}
}

func TestIndices(t *testing.T) {
	check(t, map[string]string{
		"0-3%1": "0-3%1", "7,1,2,2": "1-2,7", "0-6:2": "0,2,4,6", "0-21:2": "0-20:2",
		"": "!", "3-1": "!", "1:2": "!", "0-4:0": "!", "1%": "!", "0-2000000000": "!",
	}, func(text string) (any, error) {
		indices, throttle, err := ParseIndices(text)
		return FormatIndices(indices, throttle), err
	})
}

func TestJobIDs(t *testing.T) {
	check(t, map[string]string{
		"17,18_3 19_[1-2,4%2]": "[17 18_3 19_[1-2,4]]", "17.batch,18_2.0,19_*": "[17.batch 18_2.0 19]",
		"x": "!", "0": "!", "17_": "!", "17.": "!", "17_[1": "!",
	}, func(text string) (any, error) { return ParseJobIDs(text) })
}

func TestSignals(t *testing.T) {
	check(t, map[string]string{"usr1": "SIGUSR1", "SIGTERM": "SIGTERM", "9": "SIGKILL", "0": "!", "99": "!", "-": "!", "LOUD": "!"},
		func(text string) (any, error) { return ParseSignal(text) })
}

func TestUpdates(t *testing.T) {
	check(t, map[string]string{
		"JobId=17 TimeLimit=1:00:00 name=new": `17 map[name:new time_limit_ms:3600000 verb:update]`,
		"job 17,18 time+=30":                  `17,18 map[more_time_ms:1800000 verb:update]`,
		"timelimit=-5 jobid=17 dep= qos=High": `17 map[dependency: more_time_ms:-300000 priority:high verb:update]`,
		"name=a arraytaskthrottle=2":          `Name=a map[array_throttle:2 verb:update]`,
		"node=m[1-2] state=down reason=fan":   `[m1 m2] true fan`,
		"nodename=m1 state=drain reason=fan":  `[m1] false fan`,
		"nodename=m1 state=resume":            `[m1] false `,
		"nodename=m1 state=drain":             "!",
		"nodename=m1 weight=3":                "!",
		"jobid=17":                            "!",
		"jobid=17 priority=100":               "!",
		"jobid=17 timelimit=soon":             "!",
		"jobid=17 numnodes=2":                 "!",
		"partitionname=a state=down":          "!",
	}, func(text string) (any, error) {
		update, err := ParseUpdate(strings.Fields(text), time.Unix(0, 0))
		if update.Job == nil {
			return fmt.Sprint(update.Nodes, " ", update.Drain.GetDeadline() != nil, " ", update.Drain.GetReason()), err
		}
		fields := apijson.Value(update.Job).(map[string]any)
		maps.DeleteFunc(fields, func(key string, value any) bool {
			return (key == "more_time_ms" && update.Job.GetMoreTimeMs() == 0) || value == nil
		})
		return fmt.Sprint(update.Jobs, " ", fields), err
	})
}

// FuzzNotations checks that no parser panics, and that parsed values round-trip.
func FuzzNotations(f *testing.F) {
	for _, seed := range []string{"1-2:3", "m[01-3],n", "0-20:2%4", "17_[1-4].0", "1.5G", "now+1hour", "-hN2 --us=a"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		_, _ = testOptions.Parse(strings.Fields(text))
		_, _ = ParseTime(text, time.Unix(1e9, 0), Future)
		_, _ = ParseSize(text)
		_, _ = ParseJobIDs(text)
		_, _ = ParseSignal(text)
		_, _ = ParseUpdate(strings.Fields(text), time.Unix(1e9, 0))
		if d, err := ParseDuration(text); err == nil {
			if parsed, _ := ParseDuration(FormatDuration(d)); parsed != d {
				t.Errorf("%v round-trips to %v", d, parsed)
			}
		}
		if hosts, err := ExpandHosts(text); err == nil {
			if parsed, _ := ExpandHosts(CompressHosts(hosts)); !slices.Equal(parsed, hosts) {
				t.Errorf("%q round-trips to %q", hosts, parsed)
			}
		}
		if indices, throttle, err := ParseIndices(text); err == nil {
			if parsed, limit, _ := ParseIndices(FormatIndices(indices, throttle)); !slices.Equal(parsed, indices) || limit != throttle {
				t.Errorf("%v round-trips to %v", indices, parsed)
			}
		}
	})
}
