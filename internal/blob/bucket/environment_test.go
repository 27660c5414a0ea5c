package bucket

import (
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
