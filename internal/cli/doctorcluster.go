package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// unexamined is what no machine of a cluster can find out by itself.
const unexamined = "whether your applications can reach port 8000 on the nodes, and users can reach port 7070 on the coordinators"

// examineCluster lets all machines of the cluster be checked, and says what came of it.
func examineCluster(ctx context.Context, out io.Writer, format outputFormat) error {
	if err := format.check(); err != nil {
		return err
	}
	var findings []*weirv1.Examined
	err := withCluster(ctx, func(ctx context.Context, client weirv1.ControlClient) error {
		stream, err := client.ExamineCluster(ctx, &weirv1.ExamineClusterRequest{})
		for err == nil {
			var more *weirv1.ExamineClusterResponse
			if more, err = stream.Recv(); err == nil {
				findings = append(findings, more.GetFindings()...)
			}
		}
		if errors.Is(err, io.EOF) {
			findings = append(findings, examineBuckets(ctx, client)...)
			if warning := preemptionWarning(ctx, client); warning != "" {
				findings = append(findings, &weirv1.Examined{About: "cluster", Check: "preemption", State: "warning", Text: warning})
			}
			return nil
		}
		return err
	})
	if err != nil {
		return err
	}
	slices.SortStableFunc(findings, func(a, b *weirv1.Examined) int {
		return cmp.Or(cmp.Compare(a.About, b.About), cmp.Compare(a.Check, b.Check))
	})
	if err := format.write(out, messages(findings), func(w io.Writer) error { return printExamined(w, findings) }); err != nil {
		return err
	}
	if slices.ContainsFunc(findings, func(f *weirv1.Examined) bool { return f.State == "error" }) {
		return silentExit(exitFailed)
	}
	return nil
}

// printExamined has a line for each machine, and one for each thing that is amiss there.
func printExamined(w io.Writer, findings []*weirv1.Examined) error {
	var unknown []string
	for len(findings) > 0 {
		about := findings[0].About
		end := slices.IndexFunc(findings, func(f *weirv1.Examined) bool { return f.About != about })
		if end < 0 {
			end = len(findings)
		}
		var well, amiss []string
		mark := "✓"
		for _, f := range findings[:end] {
			switch f.State {
			case "ok":
				well = append(well, f.Check)
			case "unknown":
				unknown = append(unknown, fmt.Sprintf("%s of %s: %s", f.Check, about, f.Text))
			case "error":
				mark = "✗"
				amiss = append(amiss, fmt.Sprintf("  ✗ %s: %s", f.Check, f.Text))
			default:
				if mark == "✓" {
					mark = "!"
				}
				amiss = append(amiss, fmt.Sprintf("  ! %s: %s", f.Check, f.Text))
			}
		}
		line := mark + " " + about
		if len(well) > 0 {
			line += ": " + strings.Join(well, ", ") + " ok"
		}
		if _, err := fmt.Fprintln(w, strings.Join(append([]string{line}, amiss...), "\n")); err != nil {
			return err
		}
		findings = findings[end:]
	}
	_, err := fmt.Fprintln(w, "\nNot checked:\n  "+strings.Join(append(unknown, unexamined), "\n  "))
	return err
}
