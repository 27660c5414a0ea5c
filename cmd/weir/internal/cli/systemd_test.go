package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
)

// TestSystemdUnitsUseExistingCommands checks the commands and the WEIR_* variables of the units in deploy/systemd.
func TestSystemdUnitsUseExistingCommands(t *testing.T) {
	units, err := filepath.Glob("../../../../deploy/systemd/*.service")
	if err != nil || len(units) < 3 {
		t.Fatalf("found %v, %v", units, err)
	}
	settings := regexp.MustCompile(`\bWEIR_(COORDINATOR|AGENT)_([A-Z_]+)`)
	for _, unit := range units {
		content, err := os.ReadFile(unit)
		if err != nil {
			t.Fatal(err)
		}
		_, line, ok := strings.Cut(string(content), "\nExecStart=/usr/local/bin/weir ")
		line, _, _ = strings.Cut(line, "\n")
		if !ok {
			t.Errorf("%s has no ExecStart for weir", unit)
			continue
		}
		cmd, arguments, err := newRootCommand().Find(strings.Fields(line))
		if err == nil {
			err = cmd.ParseFlags(arguments)
		}
		if err != nil {
			t.Errorf("%s: weir %s: %v", unit, line, err)
		}
		for _, setting := range settings.FindAllStringSubmatch(string(content), -1) {
			command, _, err := newRootCommand().Find([]string{strings.ToLower(setting[1])})
			flag := strings.ToLower(strings.ReplaceAll(setting[2], "_", "-"))
			if err != nil || command.Flags().Lookup(flag) == nil {
				t.Errorf("%s has the setting %s, but 'weir %s' has no --%s", unit, setting[0], strings.ToLower(setting[1]), flag)
			}
		}
	}
}

func TestSystemdUnitsAreValid(t *testing.T) {
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		t.Skip("SKIPPED: ", err)
	}
	units, err := filepath.Glob("../../../../deploy/systemd/*.service")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	arguments := []string{"verify", "--man=no"}
	for _, unit := range units {
		content, err := os.ReadFile(unit)
		if err != nil {
			t.Fatal(err)
		}
		// systemd-analyze checks that the executable exists.
		text := strings.ReplaceAll(string(content), "/usr/local/bin/weir", "/bin/true")
		path := filepath.Join(dir, filepath.Base(unit))
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		arguments = append(arguments, path)
	}
	output, err := exec.Command("systemd-analyze", arguments...).CombinedOutput()
	for line := range strings.Lines(string(output)) {
		if strings.Contains(line, "weir-") { // Ignore messages about this machine's other units.
			t.Errorf("%s", line)
		}
	}
	if err != nil && len(output) == 0 {
		t.Error(err)
	}
}

func TestCloudInitConfig(t *testing.T) {
	content, err := os.ReadFile("../../../../deploy/cloud-init/node.yaml")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.HasPrefix(string(content), "#cloud-config\n") {
		t.Error("the #cloud-config header is missing")
	}
	var data struct {
		WriteFiles []struct{ Path, Permissions, Content string } `yaml:"write_files"`
		RunCmd     [][]string                                    `yaml:"runcmd"`
	}
	if err := yaml.UnmarshalWithOptions(content, &data, yaml.Strict()); err != nil {
		t.Fatal(err)
	}
	unit, err := os.ReadFile("../../../../deploy/systemd/weir-agent.service")
	if err != nil {
		t.Fatal(err)
	}
	if file := data.WriteFiles[0]; file.Permissions != "0600" || !strings.Contains(string(unit), "EnvironmentFile="+file.Path+"\n") {
		t.Errorf("the agent does not read %s", file.Path)
	}
}
