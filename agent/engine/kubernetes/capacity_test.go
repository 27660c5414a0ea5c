package kubernetes

import (
	"encoding/json"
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
		capacity, devices := capacityOf(machines, spec)
		if gpus := capacity.Total.Gpus; gpus != 0 && (gpus != 8 || capacity.Largest.Devices["fpga"] != 1 || devices.name("fpga") != "xilinx.com/fpga") {
			t.Errorf("%s: wrong devices in %v", name, capacity.Total)
		}
		if capacity.Total.CpuMillis != test.millis || len(capacity.Labels) != test.labels {
			t.Errorf("%s: %+v", name, capacity)
		}
	}
}

func TestQuantities(t *testing.T) {
	for text, want := range map[string]float64{"8": 8, "7910m": 7.91, "16Gi": 16 << 30, "2e3": 2000, "1.5k": 1500, "100n": 1e-7, "x": 0, "": 0, "5Q": 0, "5mm": 0} {
		if got := parseQuantity(text); got < want*(1-1e-12) || got > want*(1+1e-12) {
			t.Errorf("%q is %v, want %v", text, got, want)
		}
	}
}
