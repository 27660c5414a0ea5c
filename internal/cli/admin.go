package cli

import "github.com/spf13/cobra"

// newAdminCommand has what concerns the whole cluster, and is seldom needed.
func newAdminCommand() *cobra.Command {
	return newGroupCommand("admin", "Back up, restore, audit and secure a cluster",
		newBackupCommand(),
		newRestoreCommand(),
		newAuditCommand(),
		newBucketsCommand(),
		newRequireTLSCommand(),
		newRotateSecretCommand(),
	)
}
