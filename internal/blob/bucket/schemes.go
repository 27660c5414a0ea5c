package bucket

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"gocloud.dev/blob/s3blob"

	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

const (
	googleScheme = "gs"
	azureScheme  = "azblob"
	// leanBuild is the value of Build without the build tag "clouds".
	leanBuild = "lean"
)

// otherCloud describes a cloud other than S3.
type otherCloud struct {
	name string
	// option is the only option of a URL besides "prefix". The drivers have more, which select a server or a key file.
	option string
	// serverVariable is the environment variable that selects the server.
	serverVariable string
	// keys names the variables that give access.
	keys string
}

// otherClouds is indexed by scheme. Every build has these entries, so that no build mistakes the URLs of these clouds for
// paths.
var otherClouds = map[string]otherCloud{
	googleScheme: {"Google Cloud Storage", "anonymous", googleEmulatorVariable, "GOOGLE_APPLICATION_CREDENTIALS"},
	azureScheme:  {"Azure Blob Storage", "storage_account", "AZURE_STORAGE_DOMAIN", "AZURE_STORAGE_ACCOUNT and AZURE_STORAGE_KEY"},
}

// IsURL reports whether name is the URL of a bucket or of an object in one, rather than a file path. This build may not
// support its cloud.
func IsURL(name string) bool {
	scheme, _, isURL := strings.Cut(name, "://")
	_, isOther := otherClouds[scheme]
	return isURL && (scheme == s3blob.Scheme || isOther)
}

// AccessVariables names, for a message, what a user sets to access the bucket at a URL.
func AccessVariables(rawURL string) string {
	scheme, _, _ := strings.Cut(rawURL, "://")
	if cloud, ok := otherClouds[scheme]; ok {
		return cloud.keys
	}
	return "AWS_REGION and your AWS keys"
}

// checkScheme returns an error if the scheme needs another build.
func checkScheme(scheme string) error {
	if cloud, ok := otherClouds[scheme]; ok && Build == leanBuild {
		return fmt.Errorf("%s:// (%s) is not supported by this lean build of weir; install the package or image weir-clouds, or build with '-tags clouds'",
			scheme, cloud.name)
	}
	return nil
}

// accountName matches the name of an Azure storage account, which becomes part of a host name.
var accountName = lazyregexp.New(`^[a-z0-9]{3,24}$`)

// checkOptions rejects those options of a non-S3 URL that could send credentials to a host chosen by the URL's author.
func checkOptions(u *url.URL) error {
	cloud, ok := otherClouds[u.Scheme]
	if !ok {
		return nil
	}
	options := u.Query()
	for _, name := range slices.Sorted(maps.Keys(options)) {
		if name != cloud.option && name != "prefix" {
			return fmt.Errorf("the option %.40q is not supported for %s://; remove it, and select another server with the variable %s",
				name, u.Scheme, cloud.serverVariable)
		}
	}
	if options.Has("storage_account") && !accountName().MatchString(options.Get("storage_account")) {
		return errors.New("invalid storage_account; use 3 to 24 lowercase letters and digits")
	}
	return nil
}
