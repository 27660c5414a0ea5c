package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
)

// rentRecords returns 60 records of area and rent.
func rentRecords(base int) (records [][]string) {
	for area := 20; area < 80; area++ {
		records = append(records, []string{fmt.Sprint(area, ".5"), fmt.Sprint(base+10*area, ".25")})
	}
	return records
}

func encodeRents(t *testing.T, name string, base int) string {
	t.Helper()
	fields := []dataloader.Field{{Name: "area", Storage: dataloader.StoreNumber}, {Name: "rent", Storage: dataloader.StoreNumber}}
	e, err := dataloader.NewEncoder(name, fields, dataloader.Source{}.Markers())
	if err != nil {
		t.Fatal(err)
	}
	for _, record := range rentRecords(base) {
		if err := e.Add(record); err != nil {
			t.Fatal(err)
		}
	}
	section, err := e.Section()
	if err != nil {
		t.Fatal(err)
	}
	end, err := e.End()
	if err != nil {
		t.Fatal(err)
	}
	return string(section) + string(end)
}

func saveFiles(t *testing.T, root string, files map[string]string) {
	t.Helper()
	for name, content := range files {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

const tableWorkflow = `apiVersion: weir/v1
kind: Workflow
name: tables
inputs:
  data: {type: file}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: rent, predict: number, categories: [region]}}
  train: {operator: train, with: {data: "${steps.split.train}", epochs: 1, optimizer: {name: sgd, rate: 0.01}}}
  predict: {operator: predict, with: {data: "${inputs.data}", model: "${steps.train.model}"}}
  check: {operator: check, with: {data: "${inputs.data}", expect: [region != "west", rent > area]}}
  north: {operator: transform, with: {data: "${inputs.data}", where: region == "north", to: north.parquet}}
`

// Every operator reads a Delta Lake table through its log, and a partitioned table with its partition column. The step
// cache detects changes to the log or the partitions even if the data files are unchanged.
func TestTablesInDirectories(t *testing.T) {
	t.Parallel()
	c, root := pooledCluster(t), t.TempDir()
	add := func(path, region string) string {
		return fmt.Sprintf(`{"add":{"path":%q,"partitionValues":{"region":%q}}}`+"\n", path, region)
	}
	german := func(base int) string {
		return "Rents\n\n" + strings.NewReplacer(",", ";", ".", ",").Replace(encodeRents(t, "a.csv", base))
	}
	saveFiles(t, root, map[string]string{
		"tables.yaml": tableWorkflow,
		"delta/_delta_log/00000000000000000000.json": `{"protocol":{"minReaderVersion":1}}
{"metaData":{"partitionColumns":["region"],"schemaString":"{\"fields\":[{\"name\":\"area\"},{\"name\":\"rent\"},{\"name\":\"region\"}]}"}}
` + add("a.parquet", "north") + add("b.parquet", "south") + add("c.parquet", "west"),
		"delta/_delta_log/00000000000000000001.json": `{"remove":{"path":"c.parquet"}}`,
		"delta/a.parquet": encodeRents(t, "a.parquet", 0), "delta/b.parquet": encodeRents(t, "a.parquet", 900), "delta/c.parquet": encodeRents(t, "a.parquet", 5),
		"hive/region=north/a.csv": german(0), "hive/region=south/a.csv": german(900), "hive/old/a.csv": german(5),
		"ice/metadata/v1.metadata.json": "{}", "ice/data/a.parquet": encodeRents(t, "a.parquet", 0),
	})
	spec := filepath.Join(root, "tables.yaml")
	submit := func(data string, north int) result {
		t.Helper()
		r := c.weir(t, "submit", spec, "-p", "data="+data, "--watch", "-o", "json")
		var record runRecord
		if err := json.Unmarshal([]byte(r.stdout), &record); err != nil || r.code != 0 {
			t.Fatalf("%s: %+v", data, r)
		}
		for step, want := range map[string]int{"split": 120, "predict": 120, "check": 120, "north": north} {
			var got int
			record.step(t, step).output(t, "records", &got)
			if got != want {
				t.Errorf("%s: step %s has %d records, want %d", data, step, got, want)
			}
		}
		return r
	}
	delta, hive := filepath.Join(root, "delta"), filepath.Join(root, "hive")
	submit(delta, 60)
	saveFiles(t, delta, map[string]string{"_delta_log/00000000000000000002.json": add("b.parquet", "north")})
	submit(delta, 120)

	if r := c.weir(t, "submit", spec, "-p", "data="+hive); r.code == 0 || !strings.Contains(r.stderr, "would lack old/a.csv") {
		t.Errorf("a subdirectory beside the partitions: %+v", r)
	}
	if err := os.RemoveAll(filepath.Join(hive, "old")); err != nil {
		t.Fatal(err)
	}
	if r := submit(hive, 60); !strings.Contains(r.stdout, "decimal comma") {
		t.Errorf("no warnings: %+v", r)
	}
	if r := c.weir(t, "data", "add", "partitioned-rents", hive); r.code != 0 {
		t.Fatalf("%+v", r)
	}
	submit("partitioned-rents@latest", 60)
	if r := c.weir(t, "init", filepath.Join(root, "first"), "--data", hive); r.code != 0 || !strings.Contains(r.stdout, "rent (regression) from 1 numeric column and 1 categorical column, based on 120 records") {
		t.Errorf("init: %+v", r)
	}
	t.Run("from Python", func(t *testing.T) {
		python, err := exec.LookPath("python3")
		if err != nil {
			t.Skip("SKIPPED: python3 is not installed")
		}
		library := absPath(t, "..", "..", "python")
		environment := append(slices.Clone(c.environment), "PYTHONPATH="+library, "PYTHONDONTWRITEBYTECODE=1")
		r := run(t, python, environment, filepath.Join("testdata", "directories.py"), root)
		if r.code != 0 || r.stdout != "delta 120 True\nhive 120 True\n" {
			t.Errorf("%+v", r)
		}
	})
	if err := os.Rename(filepath.Join(hive, "region=north"), filepath.Join(hive, "region=east")); err != nil {
		t.Fatal(err)
	}
	submit(hive, 0)

	if r := c.weir(t, "submit", spec, "-p", "data="+filepath.Join(root, "ice", "data")); r.code == 0 || !strings.Contains(r.stderr, "Apache Iceberg") {
		t.Errorf("Iceberg: %+v", r)
	}
}

// The flag that 'weir init' suggests for ambiguous numbers works, and is saved as a setting of the workflow.
func TestAdviceForAmbiguousNumbersWorks(t *testing.T) {
	t.Parallel()
	c, root := pooledCluster(t), t.TempDir()
	content := "area,rent\n"
	for area := 20; area < 120; area++ {
		content += fmt.Sprintf("%d,\"%d,%03d\"\n", area, area/10, 7*area)
	}
	saveFiles(t, root, map[string]string{"a.csv": content})
	arguments := []string{"init", filepath.Join(root, "w"), "--data", filepath.Join(root, "a.csv")}
	r := c.weir(t, arguments...)
	advice := regexp.MustCompile(`(--\w+) "(.)" if 1,234 means 1234`).FindStringSubmatch(r.stderr)
	if advice == nil {
		t.Fatalf("no advice: %+v", r)
	}
	if r := c.weir(t, append(arguments, advice[1:]...)...); r.code != 0 {
		t.Fatalf("%+v", r)
	}
	var train dataloader.Dataset
	c.mustSucceed(t, filepath.Join(root, "w", "workflow.yaml")).step(t, "split").output(t, "train", &train)
	if target := train.Schema.Target; target == nil || target.Offset < 2000 {
		t.Errorf("the label is %+v, want numbers in the thousands", target)
	}
}
