package e2e

import (
	"bytes"
	_ "embed"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/tutorial"
)

// TestChallengerReplacesLightGBMModel runs the example of docs/guides/rollouts.md, and acts as the application between
// its commands. It shortens the attribution window, and its champion has the classes in the opposite order of the
// challenger's. The statistics of a deployment take half a minute to arrive, so only a soak run checks them.
func TestChallengerReplacesLightGBMModel(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile(absPath(t, "..", "..", "docs", "guides", "rollouts.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## Example: replace a LightGBM model")
	section, _, _ = strings.Cut(section, "\n## ")
	steps, err := tutorial.Parse(edit.All(section, "window: 7d", "window: 1s", "left,stayed", "stayed,left"))
	if err != nil {
		t.Fatal(err)
	}
	c, dir, app := newCluster(t), t.TempDir(), &churnApp{random: rand.New(rand.NewPCG(1, 2))}
	write := func(name, content string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	write("customers.csv", app.table(2000))
	for name, target := range map[string]string{"weir": c.binary, "model.txt": absPath(t, "..", "..", "serve", "testdata", "stump.txt")} {
		if err := os.Symlink(target, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	environment := append(c.environment, "PATH="+dir+string(os.PathListSeparator)+os.Getenv("PATH"))

	customers := soak.Size(50, 1300) // A verdict needs 500 for each version.
	var served []string              // after each command that changes the deployment, the versions that respond
	for _, step := range steps {
		if step.File != "" {
			write(step.File, step.Text)
			continue
		}
		showsStatistics := strings.HasPrefix(step.Text, "weir deployment show")
		for deadline := time.Now().Add(hang.Timeout); ; time.Sleep(time.Second) {
			r := run(t, "sh", environment, "-ec", "exec 2>&1; cd \"$0\"\n"+step.Text, dir)
			err := step.Check(r.stdout)
			if r.code == 0 && (err == nil || (showsStatistics && !soak.Enabled())) {
				break
			}
			if r.code != 0 || !showsStatistics || time.Now().After(deadline) {
				t.Fatalf("%sexit code %d, %v\n%s", step.Text, r.code, err, r.stdout)
			}
		}
		if strings.Contains(step.Text, "weir deploy") && !showsStatistics {
			app.gateway = regexp.MustCompile(`http://127\.0\.0\.1:\d+`).FindString(c.weir(t, "deployment", "ls").stdout)
			served = append(served, app.serveCustomers(t, customers))
		}
	}
	if want := []string{"1", "1", "1 2", "2"}; !slices.Equal(served, want) {
		t.Errorf("the versions %q responded, want %q", served, want)
	}

	for command, want := range map[string]string{
		// A pinned version has its own order of columns, and the deployment that of the first version.
		"model show churn@champion":   `weir predict churn@2 \d+,(basic|pro)`,
		"api /models/churn/signature": `weir predict churn (basic|pro),\d+`,
		// Only the challenger knows that the plan matters.
		"predict --explain churn@1 pro,70": `left +0\.9526 +left +0 +age \+3\n`,
		"predict --explain churn pro,20":   `left +0\.\d+ +stayed .* plan -\d`,
	} {
		if r := c.weir(t, strings.Fields(command)...); !regexp.MustCompile(want).MatchString(r.stdout) {
			t.Errorf("the output of weir %s lacks %s:\n%s%s", command, want, r.stdout, r.stderr)
		}
	}
	t.Run("Python", func(t *testing.T) {
		if _, err := exec.LookPath("python3"); err != nil {
			t.Skip("SKIPPED: python3 is not installed")
		}
		c.runPython(t, "python3", dir, "-c", feedbackScript, app.gateway, strconv.FormatBool(soak.Enabled()))
	})
}

// feedbackScript explains predictions and sends feedback. In a soak run, it waits until the feedback is counted.
//
//go:embed testdata/programs/feedback.py
var feedbackScript string

// churnApp is a client that was written for the LightGBM model: it relies on the order of its columns and classes.
type churnApp struct {
	gateway  string
	random   *rand.Rand
	requests int
}

// customer draws a record. The LightGBM model knows that older customers leave, but not that young ones on the pro plan
// do too.
func (a *churnApp) customer() (plan string, age int, status string) {
	plan, age = []string{"basic", "pro"}[a.random.IntN(2)], 18+a.random.IntN(50)
	isException := a.random.IntN(20) == 0
	if leaves := age > 50 || (plan == "pro" && age < 45); leaves != isException {
		return plan, age, "left"
	}
	return plan, age, "stayed"
}

func (a *churnApp) table(records int) string {
	lines := []string{"plan,age,status"}
	for range records {
		plan, age, status := a.customer()
		lines = append(lines, fmt.Sprintf("%s,%d,%s", plan, age, status))
	}
	return strings.Join(lines, "\n")
}

// serveCustomers requests predictions for n customers and sends feedback on them. It returns the versions that
// responded. A customer renews if the prediction was right.
func (a *churnApp) serveCustomers(t *testing.T, n int) string {
	t.Helper()
	var versions []string
	var feedback []map[string]any
	for range n {
		a.requests++
		plan, age, status := a.customer()
		id, sentAt := fmt.Sprint("customer-", a.requests), time.Now()
		var response struct {
			Predictions []struct {
				Label         string
				Probabilities [2]float64
			}
		}
		header := a.post(t, "/v1/models/churn:predict", id, map[string]any{"id": id, "instances": [][]any{{plan, age}}}, &response)
		p := response.Predictions[0]
		if (p.Label == "left") != (p.Probabilities[1] > 0.5) {
			t.Fatalf("version %s predicts %+v, want the probabilities of stayed and left", header.Get("Weir-Version"), p)
		}
		versions = append(versions, header.Get("Weir-Version"))
		feedback = append(feedback, map[string]any{
			"id": id, "label": status, "prediction": header.Get("Weir-Prediction"), "time": sentAt, "values": map[string]bool{"renewed": p.Label == status},
		})
	}
	var receipt struct{ Kept int }
	a.post(t, "/v2/models/churn/feedback", "", feedback, &receipt)
	if receipt.Kept != n {
		t.Fatalf("the gateway kept %d of %d feedback items", receipt.Kept, n)
	}
	slices.Sort(versions)
	return strings.Join(slices.Compact(versions), " ")
}

func (a *churnApp) post(t *testing.T, path, key string, body, result any) http.Header {
	t.Helper()
	content, err := json.Marshal(body)
	if err != nil {
		t.Fatal(err)
	}
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, a.gateway+path, bytes.NewReader(content))
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Weir-Key", key)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if content, err = io.ReadAll(response.Body); err != nil || response.StatusCode != http.StatusOK || json.Unmarshal(content, result) != nil {
		t.Fatalf("POST %s: %s %s, %v", path, response.Status, content, err)
	}
	return response.Header
}
