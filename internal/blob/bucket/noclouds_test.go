//go:build !clouds

package bucket

import (
	"strings"
	"testing"
)

func TestLeanBuildRefusesOtherClouds(t *testing.T) {
	for _, url := range []string{"gs://data/a.csv", "azblob://data/a.csv"} {
		_, storeErr := Open(t.Context(), url)
		_, clientErr := (*Policy)(nil).Find(t.Context(), url)
		_, stepErr := (&Policy{AnyEndpoint: true}).OpenObject(t.Context(), url)
		_, grantErr := Grant(url, "")
		for _, err := range []error{storeErr, clientErr, stepErr, grantErr} {
			if err == nil || !strings.Contains(err.Error(), "weir-clouds") {
				t.Errorf("%s: %v, want the name of the package", url, err)
			}
		}
		if !IsURL(url) || IsAccessError(clientErr) { // After an access error, a client submits the run all the same.
			t.Errorf("%s is taken for a path, or %v for a lack of credentials", url, clientErr)
		}
	}
}
