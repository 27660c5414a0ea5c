package cli

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/model"
)

// askedName returns how a model version is asked: by the name of a deployment that answers with it, or else by its number.
func askedName(ctx context.Context, client weirv1.ControlClient, version *weirv1.ModelVersion) (string, error) {
	for _, name := range version.GetDeployments() { // They may also try it, or wait for it.
		response, err := client.ListDeployments(ctx, &weirv1.ListDeploymentsRequest{Name: name})
		if err != nil {
			return "", err
		}
		for _, d := range response.GetDeployments() {
			if d.GetModel() == version.GetModel() && d.GetVersion() == version.GetVersion() {
				return name, nil
			}
		}
	}
	return fmt.Sprintf("%s@%d", version.GetModel(), version.GetVersion()), nil
}

// signatureOf returns what a description says of the inputs and outputs of a model.
func signatureOf(d *weirv1.DescribeModelResponse) *model.Signature {
	s := &model.Signature{Numbers: int(d.GetNumbers()), Classes: d.GetClasses()}
	for _, in := range d.GetTakes() {
		s.Inputs = append(s.Inputs, model.Port{Name: in.GetName(), Datatype: in.GetDatatype(), Shape: in.GetShape(), Kind: model.Kind(in.GetKind()), Optional: in.GetOptional()})
	}
	for _, out := range d.GetGives() {
		s.Outputs = append(s.Outputs, model.Port{Name: out.GetName(), Datatype: out.GetDatatype(), Shape: out.GetShape()})
	}
	return s
}

// maxListed keeps what is printed readable.
const maxListed = 100

// printTakes says what a model version takes and answers, and how to ask it.
func printTakes(w io.Writer, d *weirv1.DescribeModelResponse, name string) error {
	s := signatureOf(d)
	if d.GetAbout() != "" {
		fmt.Fprintf(w, "\n%s\n", d.GetAbout())
	}
	fmt.Fprintf(w, "\nVersion %d expects %s per record, in this order:\n\n", d.GetVersion(), humanize.Amount(len(s.Inputs), "value"))
	rows := [][]string{{"POSITION", "INPUT", "KIND", "OPTIONAL"}}
	for i, input := range s.Inputs[:min(len(s.Inputs), maxListed)] {
		kind, missing := string(input.Kind), "no"
		if kind == "" {
			kind = strings.TrimSpace(input.Datatype + " " + shapeOf(input.Shape))
		}
		if input.Optional {
			missing = "yes"
		}
		rows = append(rows, []string{strconv.Itoa(i + 1), oneLine(input.Name), kind, missing})
	}
	if err := table(w, rows); err != nil {
		return err
	}
	if more := len(s.Inputs) - maxListed; more > 0 {
		fmt.Fprintf(w, "… and %d more; -o json lists all of them\n", more)
	}
	printAnswer(w, s)
	if d.GetCommand()+d.GetCurl() == "" {
		_, err := fmt.Fprintf(w, "\nExample request:\n\n  weir predict %s --file records.csv\n", name)
		return err
	}
	fmt.Fprintf(w, "\nExample request. %s\n\n", d.GetSource())
	for _, line := range []string{d.GetCommand(), d.GetCurl()} {
		if line == "" {
			continue
		}
		if _, err := fmt.Fprintf(w, "  %s\n", line); err != nil {
			return err
		}
	}
	return nil
}

// printAnswer says which probability of an answer is whose.
func printAnswer(w io.Writer, s *model.Signature) {
	var names []string
	if len(s.Classes) > 0 {
		for _, class := range s.Classes[:min(len(s.Classes), maxListed)] {
			names = append(names, oneLine(class))
		}
		if len(names) < len(s.Classes) {
			names = append(names, "…")
		}
		fmt.Fprintf(w, "\nClasses, in the order of the probabilities: %s.\n", strings.Join(names, ", "))
		return
	}
	for _, output := range s.Outputs {
		names = append(names, strings.TrimSpace(oneLine(output.Name)+" "+shapeOf(output.Shape)))
	}
	fmt.Fprintf(w, "\nOutputs per record: %s.\n", strings.Join(names, ", "))
}

func shapeOf(shape []int64) string {
	if len(shape) == 0 {
		return ""
	}
	return strings.ReplaceAll(fmt.Sprint(shape), " ", ", ")
}
