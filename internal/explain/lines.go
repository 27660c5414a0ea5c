package explain

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
)

// hints are texts of which every line has one that Alarms finds.
var hints = [][]byte{
	[]byte("Traceback (most recent"), []byte("Error"), []byte("Exception"), []byte("ERROR"), []byte("FATAL"), []byte("CRITICAL"),
	[]byte("error: "), []byte("fatal: "), []byte("panic: "), []byte("panicked at"), []byte("Interrupt"), []byte("Segmentation fault"), []byte("command not found"),
}

// MayAlarm reports whether a part of a log can have a line that Alarms finds. It takes a fraction of the time.
func MayAlarm(text []byte) bool {
	return slices.ContainsFunc(hints, func(hint []byte) bool { return bytes.Contains(text, hint) })
}

// alarm matches lines by which programs say that something went wrong. Words such as "test error 0.12" are no such thing.
var alarm = regexp.MustCompile(strings.Join([]string{
	`Traceback \(most recent call last\):$`,
	`^(\[rank\d+\]: ?)?([A-Za-z_][\w.]*\.)?[A-Z]\w*(Error|Exception|Interrupt)(: |$)`, // Python, Node, Java
	`^Exception in thread `,
	`^([^\s:]+:(\d+:)*(\d+:)? ?)?(fatal error|fatal|[Ee]rror|panic): `, // compilers, Go, git
	`^Error in .* : `, // R
	`^thread '.*' panicked at `,
	`(^|[\s\[=":])(ERROR|FATAL|CRITICAL)([\s\]:"|]|$)`, // loggers
	`Segmentation fault`,
	`: command not found$`,
}, "|"))

// Alarms reports whether a line says that something went wrong.
func Alarms(line string) bool {
	return slices.ContainsFunc(hints, func(hint []byte) bool { return strings.Contains(line, string(hint)) }) && alarm.MatchString(strings.TrimRight(line, " \t\r"))
}

// traceback begins what Python says of an exception.
const traceback = "Traceback (most recent call last):"

// Line is one that a process wrote.
type Line struct {
	Text string
	// Stderr tells where: what was written to stdout at the same time may stand in between.
	Stderr bool
}

// Excerpt is the part of a log that tells why a process failed.
type Excerpt struct {
	// Lines are indices of lines, ascending, and Guilty is the place among them of the one that says what was wrong. Without lines it is -1.
	Lines  []int
	Guilty int
	// Place is where in the user's own program it happened, such as "train.py:12"; empty if nobody knows.
	Place string
}

// Guilty finds the line that says what was wrong among the last lines of a process that has failed, and takes the lines around it along: at
// most so many in all, mostly those before it. said is what is known of the end of the process from elsewhere, and may be empty. Without a telling line it is the
// last one.
func Guilty(lines []Line, said string, most int) Excerpt {
	e := guilty(lines, said, most)
	e.Guilty = len(e.Lines) - 1
	if e.Guilty < 0 {
		return e
	}
	for i := e.Lines[e.Guilty] + 1; i < len(lines) && len(e.Lines) < most && i <= e.Lines[e.Guilty]+linesBehind; i++ {
		e.Lines = append(e.Lines, i)
	}
	return e
}

// linesBehind is how many lines may follow the guilty one where there is room: some programs explain themselves there.
const linesBehind = 4

// guilty returns an excerpt that ends with the guilty line.
func guilty(lines []Line, said string, most int) Excerpt {
	var all, stderr []int
	for i, line := range lines {
		all = append(all, i)
		if line.Stderr {
			stderr = append(stderr, i)
		}
	}
	for _, stream := range [][]int{stderr, all} {
		if e, found := alarming(lines, stream, most); found {
			return e
		}
	}
	if said = strings.TrimSpace(said); said != "" {
		for i, line := range slices.Backward(lines) {
			if strings.Contains(line.Text, said) {
				return upTo(lines, i, most)
			}
		}
	}
	for _, stream := range [][]int{stderr, all} {
		for _, i := range slices.Backward(stream) {
			if strings.TrimSpace(lines[i].Text) != "" {
				return upTo(lines, i, most)
			}
		}
	}
	return Excerpt{}
}

// upTo returns the lines up to one.
func upTo(lines []Line, guilty, most int) Excerpt {
	e := Excerpt{Place: placeIn(lines[guilty].Text)}
	for i := max(guilty-most+1, 0); i <= guilty; i++ {
		e.Lines = append(e.Lines, i)
	}
	return e
}

// alarming finds the last error that one stream tells of.
func alarming(lines []Line, stream []int, most int) (e Excerpt, found bool) {
	texts := make([]string, len(stream))
	for i, line := range stream {
		texts[i] = lines[line].Text
	}
	alarm := len(texts) - 1
	for alarm >= 0 && (!Alarms(texts[alarm]) || strings.Contains(texts[alarm], "Exception ignored in")) {
		alarm--
	}
	if alarm < 0 {
		return Excerpt{}, false
	}
	for begin := alarm; begin >= 0; begin-- {
		at := strings.Index(texts[begin], traceback)
		if at < 0 {
			continue
		}
		guilty, place := ofTraceback(texts, begin, texts[begin][:at])
		if guilty < alarm { // It was another one.
			break
		}
		if guilty-begin >= most {
			e := Excerpt{Place: place}
			for _, i := range abridge(texts[:guilty+1], begin, most) {
				e.Lines = append(e.Lines, stream[i])
			}
			return e, true
		}
		// What another stream has in the middle of it is left out.
		e := upTo(lines, stream[begin], most)
		e.Lines = append(e.Lines, stream[begin+1:guilty+1]...)
		return Excerpt{Lines: e.Lines[max(len(e.Lines)-most, 0):], Place: place}, true
	}
	e = upTo(lines, stream[alarm], most)
	e.Place = placeNear(texts, alarm)
	return e, true
}

// pythonFrame is a line of a traceback.
var pythonFrame = regexp.MustCompile(`File "([^"]+)", line (\d+)`)

// ofTraceback reads one that begins at a line: its frames are indented, and the exception behind them is not.
func ofTraceback(lines []string, begin int, prefix string) (guilty int, place string) {
	foreign := ""
	for i := begin + 1; i < len(lines); i++ {
		line := strings.TrimPrefix(lines[i], prefix)
		if found := pythonFrame.FindStringSubmatch(line); found != nil && strings.HasPrefix(line, " ") {
			if at := short(found[1]) + ":" + found[2]; own(found[1]) {
				place = at
			} else {
				foreign = at
			}
			continue
		}
		if line != "" && !strings.HasPrefix(line, " ") {
			if place == "" {
				place = foreign
			}
			return i, place
		}
	}
	return -1, ""
}

// abridge chooses lines of a traceback that is too long. It goes from a line to the last one. The frames of the user's program count
// more than those of packages, and inner ones more than outer ones.
func abridge(lines []string, begin, most int) []int {
	type frame struct {
		first, behind int
		own           bool
	}
	last := len(lines) - 1
	var frames []frame
	for i := begin + 1; i < last; i++ {
		if found := pythonFrame.FindStringSubmatch(lines[i]); found != nil {
			frames = append(frames, frame{i, i, own(found[1])})
		}
		if len(frames) > 0 {
			frames[len(frames)-1].behind = i + 1
		}
	}
	slices.Reverse(frames)
	slices.SortStableFunc(frames, func(a, b frame) int {
		if a.own == b.own {
			return 0
		} else if a.own {
			return -1
		}
		return 1
	})
	chosen := []int{last}
	if most > 1 {
		chosen = append(chosen, begin)
	}
	for _, f := range frames {
		if len(chosen)+f.behind-f.first > most {
			break
		}
		for i := f.first; i < f.behind; i++ {
			chosen = append(chosen, i)
		}
	}
	slices.Sort(chosen)
	return chosen
}

// weirPackage is where programs find the Python package of their node.
var weirPackage = regexp.MustCompile(`^/proc/\d+/fd/\d+/weir/`)

// own reports whether a file belongs to the user's program, and not to Python or to a package.
func own(path string) bool {
	if weirPackage.MatchString(path) {
		return false
	}
	for _, part := range []string{"site-packages/", "dist-packages/", "/lib/python", "node_modules/", "<", "node:", "/go/pkg/mod/", "/usr/local/go/", "/usr/lib/"} {
		if strings.Contains(path, part) {
			return false
		}
	}
	return true
}

// ownFolder is where an agent lays the files of a command, and a worker those of a script or module that trains.
var ownFolder = regexp.MustCompile(`^.*/(command-\w+/(work/)?|worker-\w+/model/)`)

// short leaves that folder out of a path.
func short(path string) string { return strings.TrimPrefix(ownFolder.ReplaceAllString(path, ""), "./") }

// places are ways in which programs name a line of a file: with the path first and the number second.
var places = []*regexp.Regexp{
	pythonFrame,
	regexp.MustCompile(`([\w./-]+\.\w+): line (\d+):`),                // shells
	regexp.MustCompile(`([\w./-]+\.[A-Za-z]\w*):(\d+)(?::\d+)?\b`),    // compilers, Go, Rust, Node, Java
	regexp.MustCompile(`([\w./-]+\.[A-Za-z]\w*), line (\d+)\b`),       // others
	regexp.MustCompile(`at ([\w./-]+\.[A-Za-z]\w*) line (\d+)\b\.?$`), // Perl
}

// placeIn returns the place in the user's program that a line names; "" if there is none.
func placeIn(line string) string {
	for _, form := range places {
		if found := form.FindStringSubmatch(line); found != nil && own(found[1]) {
			return short(found[1]) + ":" + found[2]
		}
	}
	return ""
}

// nearLines is how far from an error programs name its place: a stack follows it, or a quotation stands before it.
const nearLines = 12

// placeNear looks for a place in the line that has the error, in the stack behind it, and in what stands right before it.
func placeNear(lines []string, guilty int) string {
	if place := placeIn(lines[guilty]); place != "" {
		return place
	}
	for _, line := range lines[guilty+1 : min(guilty+1+nearLines, len(lines))] {
		if place := placeIn(line); place != "" {
			return place
		}
	}
	for i := guilty - 1; i >= max(guilty-4, 0); i-- {
		if place := placeIn(lines[i]); place != "" {
			return place
		}
	}
	return ""
}
