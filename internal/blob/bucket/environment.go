package bucket

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"gocloud.dev/blob/s3blob"
)

// This file classifies the environment variables that the cloud SDKs read.

const (
	// googleKeyVariable holds the content of a key file, which unlike its path is valid on every machine.
	googleKeyVariable      = "GOOGLE_CREDENTIALS"
	googleEmulatorVariable = "STORAGE_EMULATOR_HOST"
	// azureIdentityVariable is the SDK's switch for the kinds of identity to try, such as a managed identity.
	azureIdentityVariable = "AZURE_TOKEN_CREDENTIALS"
)

// cloudOf returns the URL scheme of the cloud that a variable configures, or "". A value may follow the name.
func cloudOf(variable string) string {
	switch name, _, _ := strings.Cut(variable, "="); {
	case strings.HasPrefix(name, "AWS_"):
		return s3blob.Scheme
	case strings.HasPrefix(name, "AZURE_"):
		return azureScheme
	case strings.HasPrefix(name, "GOOGLE_"), name == googleEmulatorVariable, name == "GCE_METADATA_HOST":
		return googleScheme
	}
	return ""
}

// IsVariable reports whether an environment variable configures a cloud SDK.
func IsVariable(name string) bool { return cloudOf(name) != "" }

// SecretVariables returns the names of the variables whose values are credentials.
func SecretVariables() []string {
	return []string{
		"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_CONTAINER_AUTHORIZATION_TOKEN",
		"AZURE_CLIENT_SECRET", "AZURE_STORAGE_CONNECTION_STRING", "AZURE_STORAGE_KEY", "AZURE_STORAGE_SAS_TOKEN",
		"AZURE_CLIENT_CERTIFICATE_PASSWORD", "AZURE_PASSWORD", googleKeyVariable,
	}
}

// NamesCredentialFile reports whether a variable's value is the path of a file with credentials.
func NamesCredentialFile(name string) bool {
	return slices.Contains([]string{
		"AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "AWS_SHARED_CREDENTIALS_FILE", "AWS_CONFIG_FILE",
		"AZURE_CLIENT_CERTIFICATE_PATH", "AZURE_FEDERATED_TOKEN_FILE", "GOOGLE_APPLICATION_CREDENTIALS",
	}, name)
}

// selectsIdentity reports whether a variable is part of an identity, unlike a region or a CA bundle.
func selectsIdentity(name string) bool {
	isSecret := slices.Contains(SecretVariables(), name)
	isCredentialFile := NamesCredentialFile(name) && name != "AWS_CONFIG_FILE"
	isAWSIdentity := name == "AWS_PROFILE" || strings.HasPrefix(name, "AWS_ROLE_") || strings.HasPrefix(name, "AWS_CONTAINER_CREDENTIALS_")
	isAzureIdentity := name == "AZURE_CLIENT_ID" || name == azureIdentityVariable
	return isSecret || isCredentialFile || isAWSIdentity || isAzureIdentity
}

// Inherited returns the variables that a process inherits from defaults. The variables that it already has, listed in own,
// win. An identity is inherited whole or not at all, for each cloud: the SDK would prefer an inherited access key to the
// process's own role, and would send an inherited session token with the process's own key.
func Inherited(own, defaults []string) []string {
	isSet, hasIdentity := make(map[string]bool), make(map[string]bool)
	for _, variable := range own {
		if name, value, _ := strings.Cut(variable, "="); value != "" {
			isSet[name] = true
			hasIdentity[cloudOf(name)] = hasIdentity[cloudOf(name)] || selectsIdentity(name)
		}
	}
	return slices.DeleteFunc(slices.Clone(defaults), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return isSet[name] || (hasIdentity[cloudOf(name)] && selectsIdentity(name))
	})
}

// distributedVariables are passed to joining machines. They hold long-lived keys, and the settings that locate the server
// for those keys.
var distributedVariables = []string{
	"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_REGION", "AWS_DEFAULT_REGION",
	"AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_KEY", "AZURE_STORAGE_SAS_TOKEN", "AZURE_STORAGE_CONNECTION_STRING",
	"AZURE_STORAGE_DOMAIN", "AZURE_STORAGE_PROTOCOL", "AZURE_STORAGE_IS_LOCAL_EMULATOR",
	googleKeyVariable, googleEmulatorVariable,
}

// principalVariables are passed on only with a secret. Without a secret, they name the identity of a single machine.
var principalVariables = []string{"AZURE_CLIENT_SECRET", "AZURE_CLIENT_ID", "AZURE_TENANT_ID", "AZURE_AUTHORITY_HOST"}

// Distributed returns the variables that a coordinator passes to joining machines, and those that it saves for its next
// start. A cloud's variables come from the environment if any of them is set there, and from saved otherwise. Temporary
// role credentials are specific to one machine and expire within hours, so they are neither passed on nor saved.
func Distributed(getenv func(name string) string, saved map[string]string) (passed, toSave map[string]string) {
	names := distributedVariables
	if getenv(principalVariables[0]) != "" {
		names = slices.Concat(names, principalVariables)
	}
	isTemporary := func(name, _ string) bool { return cloudOf(name) == s3blob.Scheme && getenv("AWS_SESSION_TOKEN") != "" }
	toSave, isConfigured := make(map[string]string), make(map[string]bool)
	for _, name := range names {
		if value := getenv(name); value != "" && !isTemporary(name, value) {
			toSave[name], isConfigured[cloudOf(name)] = value, true
		}
	}
	for name, value := range saved {
		if !isConfigured[cloudOf(name)] {
			toSave[name] = value
		}
	}
	passed = maps.Clone(toSave)
	maps.DeleteFunc(passed, isTemporary)
	return passed, toSave
}

// Adopt adds distributed variables to the environment of this process, as Inherited does. AWS keys are adopted even
// beside a profile or a role, which a machine may have for other purposes.
func Adopt(distributed map[string]string) error {
	own := slices.DeleteFunc(os.Environ(), func(variable string) bool { return cloudOf(variable) == s3blob.Scheme })
	for _, name := range Inherited(own, slices.Collect(maps.Keys(distributed))) {
		if os.Getenv(name) == "" {
			if err := os.Setenv(name, distributed[name]); err != nil {
				return err
			}
		}
	}
	return nil
}

// Settings returns the variables of an environment that select a bucket's credentials, in a fixed order.
func Settings(environment []string) []string {
	settings := slices.DeleteFunc(slices.Clone(environment), func(variable string) bool { return cloudOf(variable) == "" })
	slices.Sort(settings)
	return settings
}

// KeysDigest identifies the secret keys among distributed variables, without revealing them. It is "" if there are none.
func KeysDigest(distributed map[string]string) string {
	var keys []string
	for _, name := range SecretVariables() {
		if value := distributed[name]; value != "" {
			keys = append(keys, name+"="+value)
		}
	}
	if len(keys) == 0 {
		return ""
	}
	slices.Sort(keys)
	return fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Join(keys, "\x00"))))
}

// AdoptedKeysDigest is KeysDigest if this process uses the distributed keys, and "" if it has other ones.
func AdoptedKeysDigest(distributed map[string]string) string {
	for _, name := range SecretVariables() {
		if os.Getenv(name) != distributed[name] {
			return ""
		}
	}
	return KeysDigest(distributed)
}
