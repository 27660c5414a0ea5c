package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/host/atomicfile"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state/access"
	"golang.org/x/term"
)

// WriteInstructions writes the setup instructions of a new cluster to a file, and also to out if out is a terminal. The
// instructions explain how to log in and add machines. WriteInstructions retries until it succeeds or ctx is canceled.
func WriteInstructions(ctx context.Context, cfg coordinator.Config, out *os.File, logger *slog.Logger) {
	client, err := control.New(control.Config{Addresses: []string{cfg.Peers[0].Address}, Token: cfg.Token, User: login.User()})
	if err != nil {
		logger.Error("cannot write the setup instructions", "error", err)
		return
	}
	defer client.Close()
	record, err := ReadRecord(cfg.Directory)
	if err != nil {
		logger.Error("cannot write the setup instructions", "error", err)
		return
	}
	message := "cluster created; the setup instructions are in a file"
	if record.Restored {
		message = "cluster restored; the setup instructions are in a file"
	}
	for ctx.Err() == nil {
		text, err := composeInstructions(ctx, client.Control(), cfg, record)
		path, absoluteErr := filepath.Abs(filepath.Join(cfg.Directory, instructionsFile))
		if err == nil && absoluteErr == nil {
			if err = errors.Join(atomicfile.Replace(path, []byte(text)), markInstructionsWritten(cfg.Directory)); err == nil {
				if term.IsTerminal(int(out.Fd())) {
					_, _ = io.WriteString(out, "\n"+text+"\n") // The file has the same text.
				}
				logger.Info(message, "file", path)
				return
			}
		}
		if ctx.Err() == nil {
			logger.Warn("cannot write the setup instructions; retrying", "error", err)
		}
		wait.Sleep(ctx, time.Second)
	}
}

// firstAdmin is the name of the admin user that is created with a cluster.
const firstAdmin = "admin"

func composeInstructions(ctx context.Context, client weirv1.ControlClient, cfg coordinator.Config, record Record) (string, error) {
	secret, err := filepath.Abs(filepath.Join(cfg.Directory, SecretFile))
	if err != nil {
		return "", err
	}
	text := "The cluster was restored. Users and nodes keep their access.\n" +
		"If no coordinator has kept its address, restart the agents with --coordinators, and log in at the new address.\n"
	if !record.Restored || record.NewSecret {
		intro := "A new cluster has been created.\n"
		note := "created with the cluster"
		if record.Restored {
			intro = "The cluster was restored without its secret or as a rehearsal, so it has a new one. Users need new tokens, and nodes must join again.\n"
			note = "created after a restore without the cluster secret"
		}
		admin, err := client.CreateToken(ctx, &weirv1.CreateTokenRequest{
			Person: firstAdmin, Right: weirv1.Right_RIGHT_ADMIN, Team: rbac.Cluster, Note: note,
		})
		if err != nil {
			return "", err
		}
		nodes, err := client.CreateJoinToken(ctx, &weirv1.CreateJoinTokenRequest{Role: access.RoleNode})
		if err != nil {
			return "", err
		}
		text = fmt.Sprintf(`%sThe cluster secret in %s grants full access. Keep a copy in a safe place.

Log in from any machine:
  weir login %s@%s

Add nodes by running this on each machine (valid for one day):
  %s
`, intro, secret, admin.GetToken(), cfg.Peers[0].Address, JoinCommand(access.RoleNode, nodes))
	}
	var coordinators []string
	for range 2 {
		response, err := client.CreateJoinToken(ctx, &weirv1.CreateJoinTokenRequest{Role: access.RoleCoordinator})
		if err != nil {
			return "", err
		}
		coordinators = append(coordinators, JoinCommand(access.RoleCoordinator, response))
	}
	return fmt.Sprintf(`%s
Add two more coordinators, so that the cluster survives the loss of one (each command works once and is valid for one hour):
  %s

'weir node token' prints more join commands. These instructions contain tokens; delete them when you are done.
`, text, strings.Join(coordinators, "\n  ")), nil
}

// JoinCommand returns the command line with which a machine joins the cluster in the given role.
func JoinCommand(role string, token *weirv1.CreateJoinTokenResponse) string {
	command := "agent"
	if role == access.RoleCoordinator {
		command = "coordinator"
	}
	return fmt.Sprintf("weir %s --join %s@%s", command, token.GetToken(), token.GetCoordinators()[0])
}
