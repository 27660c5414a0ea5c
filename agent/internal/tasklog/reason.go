package tasklog

import (
	"cmp"
	"regexp"
	"strings"
)

// launcherError starts the report that torchrun prints last after a rank has failed. The report has a summary between two
// separator lines, and the last entry of the summary is the root cause.
const launcherError = "torch.distributed.elastic.multiprocessing.errors.ChildFailedError:"

// exceptionLine matches the last line of a Python traceback, and captures the prefix of a rank in a process group.
var exceptionLine = regexp.MustCompile(`^(\[rank\d+\]: )?[\w.]*(?:Error|Exception)(?:: |$)`)

// trailer matches what libraries print between an exception and the exit: the indented rest of its message, the hints of
// Hydra and CUDA, warnings, log records, progress bars and the summaries of experiment trackers.
var trailer = regexp.MustCompile(`^(\[rank\d+\]: ?)?(\s\s|\t|\[[WI]\d|wandb:|CUDA kernel errors)|HYDRA_FULL_ERROR|CUDA_LAUNCH_BLOCKING|TORCH_USE_CUDA_DSA|` +
	`Warning: |\b(INFO|WARNING)\b|\d%\||(it/s|s/it)\b|View (run|experiment) `)

// reason follows a stream to find the line that best explains a failure. That is the last nonblank line, unless the
// stream ends with the report of a launcher, or with an exception and its trailers.
type reason struct {
	last        string
	isException bool // whether last is one
	// exception is the latest exception of the first rank that raised an exception, and rank is the prefix of that rank. The
	// exceptions of other ranks usually follow from it.
	exception, rank string
	inReport        bool
	// rules counts the separator lines seen in the report so far, and exit is the latest exit code in the report.
	rules int
	exit  string
}

func (r *reason) add(line string) {
	switch {
	case strings.TrimSpace(line) == "":
	case strings.HasPrefix(line, launcherError):
		r.last, r.inReport, r.rules, r.exit = line, true, 0, ""
	case r.inReport:
		r.addReportLine(line)
	default:
		var found []string
		if strings.Contains(line, "Error") || strings.Contains(line, "Exception") { // Most lines need no regular expression.
			found = exceptionLine.FindStringSubmatch(line)
		}
		if found == nil && r.isException && trailer.MatchString(line) {
			return
		}
		r.last, r.isException = line, found != nil
		if found != nil && (r.rank == "" || r.rank == found[1]) {
			r.exception, r.rank = line, found[1]
		}
	}
}

func (r *reason) addReportLine(line string) {
	if name, value, _ := strings.Cut(line, ":"); strings.TrimSpace(name) == "exitcode" {
		r.exit = strings.Join(strings.Fields(value), " ")
	}
	if !strings.HasPrefix(line, "=====") {
		return
	}
	r.rules++
	if r.rules < 2 {
		return
	}
	if strings.HasPrefix(r.exit, "-") { // A signal killed the rank, and the exceptions come from its peers.
		r.exception = ""
	}
	*r = reason{last: cmp.Or(r.exception, "a rank exited with code "+r.exit)}
}
