package bucket

import (
	"slices"
	"strings"
)

// This file classifies the environment variables that the cloud SDKs read.

// IsVariable reports whether an environment variable configures a cloud SDK.
func IsVariable(name string) bool {
	return strings.HasPrefix(name, "AWS_") || strings.HasPrefix(name, "AZURE_") || strings.HasPrefix(name, "GOOGLE_")
}

// SecretVariables returns the names of the variables whose values are credentials.
func SecretVariables() []string {
	return []string{
		"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_CONTAINER_AUTHORIZATION_TOKEN",
		"AZURE_CLIENT_SECRET", "AZURE_STORAGE_CONNECTION_STRING", "AZURE_STORAGE_KEY", "AZURE_STORAGE_SAS_TOKEN",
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
	return slices.Contains(SecretVariables(), name) || NamesCredentialFile(name) && name != "AWS_CONFIG_FILE" || name == "AWS_PROFILE" ||
		strings.HasPrefix(name, "AWS_ROLE_") || strings.HasPrefix(name, "AWS_CONTAINER_CREDENTIALS_") || name == "AZURE_CLIENT_ID"
}

// Inherited returns the variables of defaults that a process with the environment own takes over. Its own variables
// win. An identity is inherited whole or not at all: the SDK would prefer an inherited access key to the process's own
// role, and would send an inherited session token with the process's own key.
func Inherited(own, defaults []string) []string {
	isSet, hasIdentity := make(map[string]bool), false
	for _, variable := range own {
		if name, value, _ := strings.Cut(variable, "="); value != "" {
			isSet[name] = true
			hasIdentity = hasIdentity || selectsIdentity(name)
		}
	}
	return slices.DeleteFunc(slices.Clone(defaults), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return isSet[name] || hasIdentity && selectsIdentity(name)
	})
}
