package kubernetes

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
)

func TestCapacityOfNodes(t *testing.T) {
	text, err := yaml.YAMLToJSON([]byte(`
- metadata: {labels: {zone: a, gpu: h100}}
  spec: {taints: [{key: gpu, value: "yes", effect: NoSchedule}]}
  status: {allocatable: {cpu: "64", memory: 512Gi, nvidia.com/gpu: "8", xilinx.com/fpga: "1", hugepages-1Gi: "0"}, conditions: [{type: Ready, status: "True"}]}
- metadata: {labels: {zone: a, gpu: none}}
  status: {allocatable: {cpu: 7910m, memory: 16777216Ki}, conditions: [{type: Ready, status: "True"}]}
- metadata: {labels: {zone: b}}
  spec: {unschedulable: true}
  status: {allocatable: {cpu: "8", memory: 16Gi}, conditions: [{type: Ready, status: "True"}]}
- metadata: {labels: {zone: b}}
  status: {allocatable: {cpu: "8", memory: 16Gi}, conditions: [{type: Ready, status: Unknown}]}
`))
	if err != nil {
		t.Fatal(err)
	}
	var machines []machine
	if err := json.Unmarshal(text, &machines); err != nil {
		t.Fatal(err)
	}
	for name, test := range map[string]struct {
		spec   string
		millis uint32
		labels int
	}{
		"plain pods":                   {"{}", 7910, 2},
		"pods that tolerate GPU nodes": {"tolerations: [{key: gpu, operator: Exists}]", 71910, 1},
		"pods that need GPUs":          {"{tolerations: [{operator: Exists}], nodeSelector: {gpu: h100}}", 64000, 2},
		"the wrong toleration":         {"{tolerations: [{key: gpu, value: 'no'}], nodeSelector: {gpu: h100}}", 0, 0},
	} {
		var spec object
		if err := yaml.Unmarshal([]byte(test.spec), &spec); err != nil {
			t.Fatal(err)
		}
		capacity, devices, err := capacityOf(machines, spec)
		if err != nil {
			t.Fatal(err)
		}
		if gpus := capacity.Total.Gpus; gpus != 0 && (gpus != 8 || capacity.Largest.Devices["fpga"] != 1 || devices.name("fpga") != "xilinx.com/fpga") {
			t.Errorf("%s: wrong devices in %v", name, capacity.Total)
		}
		if capacity.Total.CpuMillis != test.millis || len(capacity.Labels) != test.labels {
			t.Errorf("%s: %+v", name, capacity)
		}
	}
}

// recorded decodes objects that Kubernetes 1.34 returned, without the fields that are irrelevant here.
func recorded[T any](t *testing.T, name string) (value T) {
	t.Helper()
	content, err := os.ReadFile(filepath.Join("testdata", name))
	if err == nil {
		err = json.Unmarshal(content, &value)
	}
	if err != nil {
		t.Fatal(err)
	}
	return value
}

func TestCapacityOfARealNode(t *testing.T) {
	node := recorded[machine](t, "node.json")
	capacity, _, err := capacityOf([]machine{node}, nil)
	if want := uint64(24578784<<10 - runnerMemory - proxyMemory); err != nil || capacity.Total.GetMemoryBytes() != want || capacity.Total.GetCpuMillis() != 2000 {
		t.Errorf("got %v, %v; want 2 CPUs and %d bytes", capacity.Total, err, want)
	}
	for name, value := range map[string]string{"memory": "24 GB", "cpu": "", "nvidia.com/gpu": "two"} {
		node := recorded[machine](t, "node.json")
		node.Status.Allocatable[name] = value
		if _, _, err := capacityOf([]machine{node}, nil); err == nil || !strings.Contains(err.Error(), "node node1: allocatable "+name+": invalid quantity") {
			t.Errorf("%s=%q: got %v", name, value, err)
		}
	}
}

func TestQuantities(t *testing.T) {
	valid := map[string]float64{"0": 0, "8": 8, "+.5": 0.5, "3.": 3, "2e3": 2000, "2E3": 2000, "5e-1": 0.5, "1.5k": 1500}
	for suffix, unit := range quantitySuffixes {
		valid["7"+suffix] = 7 * unit
	}
	for text, want := range valid {
		if got, err := parseQuantity(text); err != nil || got != want {
			t.Errorf("%q is %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "x", "Ki", "5Q", "5mm", "5K", "5ki", "-1", "NaN", "Inf", "0x10", "1_000", " 1", "1e999"} {
		if got, err := parseQuantity(text); err == nil {
			t.Errorf("%q is %v, want an error", text, got)
		}
	}
}
