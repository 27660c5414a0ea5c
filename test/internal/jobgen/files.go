package jobgen

import (
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

const workflowFile = "workflow.yaml"

//go:embed code/*.py
var code embed.FS

// write writes the workflow, its code and its data to an empty directory. Only the second day has bad records, so that the
// model of a warm start is sound.
func (j *Job) write(directory string) error {
	programs, err := fs.Sub(code, "code")
	if err != nil {
		return err
	}
	err = errors.Join(os.CopyFS(directory, programs), os.Mkdir(filepath.Join(directory, "days"), 0o755))
	for name, content := range map[string]string{
		workflowFile:  j.Workflow(),
		"days/1.csv":  j.table("first day", 70, nil),
		"days/2.csv":  j.table("second day", 170, j.assignments().below("data")),
		"queries.csv": j.table("queries", 10, nil),
	} {
		err = errors.Join(err, os.WriteFile(filepath.Join(directory, name), []byte(content), 0o644))
	}
	return err
}

// columns returns the two numeric features, and the other columns that the job mentions.
func (j *Job) columns() []string {
	columns := []string{"a", "b"}
	if j.isLoop() {
		return append(columns, "amount")
	}
	split := j.assignments().below("split").String()
	for _, column := range []string{"amount", "click", "importance", "user", "item", "tags"} {
		if strings.Contains(split, column) {
			columns = append(columns, column)
		}
	}
	return columns
}

// table returns records as CSV, with two of each kind of planted record.
func (j *Job) table(name string, numRecords int, planted assignments) string {
	random := j.Random(name)
	records := make([]map[string]any, numRecords)
	for i := range records {
		a, b := float32(random.NormFloat64()), float32(random.NormFloat64())
		amount := a - b/2 + float32(random.NormFloat64()/10)
		records[i] = map[string]any{
			"a": a, "b": b, "amount": amount, "click": amount > 0, "importance": 1 + random.IntN(3),
			"user": fmt.Sprint("u", random.IntN(30)), "item": fmt.Sprint("i", random.IntN(40)),
			"tags": fmt.Sprintf("t%d|t%d", random.IntN(5), random.IntN(5)),
		}
	}
	for _, kind := range planted.names() {
		for range 2 {
			record := pick(random, records...)
			switch kind {
			case "spike":
				record["a"], record["amount"], record["click"] = -12, 60, true
			case "overflow":
				record["a"], record["amount"], record["click"] = -1e30, 1e30, true
			case "missing":
				record["b"] = "NaN"
			}
		}
	}
	columns := j.columns()
	lines := []string{strings.Join(columns, ",")}
	for _, record := range records {
		var fields []string
		for _, column := range columns {
			fields = append(fields, fmt.Sprint(record[column]))
		}
		lines = append(lines, strings.Join(fields, ","))
	}
	return strings.Join(lines, "\n") + "\n"
}
