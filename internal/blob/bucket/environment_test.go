package bucket

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestOwnVariablesWin(t *testing.T) {
	const defaults = "AWS_REGION=a AWS_ACCESS_KEY_ID=k AWS_SECRET_ACCESS_KEY=s AWS_SESSION_TOKEN=t"
	for own, want := range map[string]string{
		"PATH=/bin":          defaults,
		"AWS_ACCESS_KEY_ID=": defaults,
		"AWS_REGION=b":       "AWS_ACCESS_KEY_ID=k AWS_SECRET_ACCESS_KEY=s AWS_SESSION_TOKEN=t",
		"AWS_ACCESS_KEY_ID=own AWS_SECRET_ACCESS_KEY=own":   "AWS_REGION=a",
		"AWS_ROLE_ARN=r AWS_WEB_IDENTITY_TOKEN_FILE=/token": "AWS_REGION=a",
		"AWS_CONTAINER_CREDENTIALS_FULL_URI=u":              "AWS_REGION=a",
	} {
		if got := Inherited(strings.Fields(own), strings.Fields(defaults)); !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("with %s: inherited %v, want %s", own, got, want)
		}
	}
}

func TestIdentitiesAreInheritedPerCloud(t *testing.T) {
	const defaults = "AWS_ACCESS_KEY_ID=k AZURE_STORAGE_ACCOUNT=a AZURE_STORAGE_KEY=k GOOGLE_CREDENTIALS=k"
	for own, want := range map[string]string{
		"AWS_ROLE_ARN=r":                      "AZURE_STORAGE_ACCOUNT=a AZURE_STORAGE_KEY=k GOOGLE_CREDENTIALS=k",
		"AZURE_FEDERATED_TOKEN_FILE=/token":   "AWS_ACCESS_KEY_ID=k AZURE_STORAGE_ACCOUNT=a GOOGLE_CREDENTIALS=k",
		"GOOGLE_APPLICATION_CREDENTIALS=/key": "AWS_ACCESS_KEY_ID=k AZURE_STORAGE_ACCOUNT=a AZURE_STORAGE_KEY=k",
	} {
		if got := Inherited(strings.Fields(own), strings.Fields(defaults)); !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("with %s: inherited %v, want %s", own, got, want)
		}
	}
}

func parseVariables(list string) map[string]string {
	variables := make(map[string]string)
	for variable := range strings.FieldsSeq(list) {
		name, value, _ := strings.Cut(variable, "=")
		variables[name] = value
	}
	return variables
}

func TestDistributedCredentials(t *testing.T) {
	const principal = "AZURE_CLIENT_ID=i AZURE_CLIENT_SECRET=s AZURE_TENANT_ID=t"
	for name, c := range map[string]struct{ environment, saved, passed, toSave string }{
		"a key file stays local":  {"GOOGLE_APPLICATION_CREDENTIALS=/key", "", "", ""},
		"a service principal":     {principal, "", principal, principal},
		"a machine's identity":    {"AZURE_CLIENT_ID=i AZURE_TENANT_ID=t", "", "", ""},
		"rotation replaces a key": {"AZURE_STORAGE_SAS_TOKEN=n", "AZURE_STORAGE_KEY=o", "AZURE_STORAGE_SAS_TOKEN=n", "AZURE_STORAGE_SAS_TOKEN=n"},
		"another cloud's key is kept": {
			"AWS_REGION=r", "GOOGLE_CREDENTIALS=g", "AWS_REGION=r GOOGLE_CREDENTIALS=g", "AWS_REGION=r GOOGLE_CREDENTIALS=g",
		},
		"a temporary key withholds only its cloud": {
			"AWS_ACCESS_KEY_ID=n AWS_SESSION_TOKEN=t GOOGLE_CREDENTIALS=g", "AWS_ACCESS_KEY_ID=o",
			"GOOGLE_CREDENTIALS=g", "AWS_ACCESS_KEY_ID=o GOOGLE_CREDENTIALS=g",
		},
	} {
		environment := parseVariables(c.environment)
		passed, toSave := Distributed(func(name string) string { return environment[name] }, parseVariables(c.saved))
		if !maps.Equal(passed, parseVariables(c.passed)) || !maps.Equal(toSave, parseVariables(c.toSave)) {
			t.Errorf("%s: passes %v and saves %v, want %s and %s", name, passed, toSave, c.passed, c.toSave)
		}
	}
}

// setCloudVariables replaces the cloud variables of this process until the test ends.
func setCloudVariables(t *testing.T, list string) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); IsVariable(name) && name != metadataVariable {
			t.Setenv(name, "")
		}
	}
	t.Setenv("HOME", t.TempDir())
	for name, value := range parseVariables(list) {
		t.Setenv(name, value)
	}
}

func TestJoiningMachineKeepsItsOwnIdentity(t *testing.T) {
	setCloudVariables(t, "AWS_PROFILE=other AWS_ACCESS_KEY_ID= GOOGLE_APPLICATION_CREDENTIALS=/key GOOGLE_CREDENTIALS= AZURE_STORAGE_KEY=")
	if err := Adopt(parseVariables("AWS_ACCESS_KEY_ID=a GOOGLE_CREDENTIALS=g AZURE_STORAGE_KEY=z")); err != nil {
		t.Fatal(err)
	}
	for name, want := range parseVariables("AWS_ACCESS_KEY_ID=a GOOGLE_CREDENTIALS= AZURE_STORAGE_KEY=z") {
		if got := os.Getenv(name); got != want {
			t.Errorf("%s = %q, want %q", name, got, want)
		}
	}
}
