package serving

import (
	"fmt"
	"io"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
)

// printLabels prints how many records have been labeled, and what was left out.
func printLabels(w io.Writer, deployment string, s *weirv1.LabelStatus) {
	if s == nil {
		return
	}
	n := humanize.Count[uint64]
	fmt.Fprintf(w, "\nLabeled: %s in %s (data: deployment:%s).\n",
		humanize.Amount(int(s.GetRecords()), "record"), humanize.Amount(int(s.GetFiles()), "file"), deployment)
	fmt.Fprintf(w, "  requests  %s open, %s without ID, %s repeated, %s conflicting, %s lost\n",
		n(s.GetOpenRequests()), n(s.GetRequestsWithoutId()), n(s.GetRepeatedRequests()), n(s.GetConflictingRequests()), n(s.GetLostRequests()))
	fmt.Fprintf(w, "  feedback  %s matched, %s pending, %s late, %s duplicate, %s malformed, %s unmatched, %s rejected\n",
		n(s.GetMatched()), n(s.GetPending()), n(s.GetLate()), n(s.GetDuplicate()), n(s.GetMalformed()), n(s.GetUnmatched()), n(s.GetRejected()))
	if s.GetUnlabeledRecords()+s.GetDamagedSegments() > 0 {
		fmt.Fprintf(w, "  left out  %s without feedback, %s\n",
			humanize.Amount(int(s.GetUnlabeledRecords()), "record"), humanize.Amount(int(s.GetDamagedSegments()), "damaged journal segment"))
	}
	if s.GetProblem() != "" {
		fmt.Fprintln(w, s.GetProblem())
	}
}
