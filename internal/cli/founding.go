package cli

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/host/atomicfile"
	"github.com/weir-ml/weir/internal/security/enroll"
)

// What a coordinator keeps in its folder beside the log, if it has founded a cluster by itself or joined one by a token.
const (
	secretFile = "secret"
	recordFile = "coordinator.json"
	// credentialsFile has the variables that open the blob store, for this machine and for those that join.
	credentialsFile = "storage.json"
	// firstStepsFile tells whoever has founded the cluster how to go on.
	firstStepsFile = "first-steps"
	// restoredFile marks a directory that 'weir admin restore' has prepared, until the first steps are written.
	restoredFile = "restored"
)

// logPortAfter is how far the port of the log is behind that of the services.
const logPortAfter = 3

// coordinatorRecord says who a coordinator is.
type coordinatorRecord struct {
	ID          string   `json:"id"`
	Address     string   `json:"address"`
	RaftAddress string   `json:"log_address"`
	Storage     string   `json:"storage"`
	Profile     string   `json:"profile"`
	Join        []string `json:"join,omitempty"`
	// Founding is set until whoever has founded the cluster was told how to go on.
	Founding bool `json:"founding,omitempty"`
	// Restored is set with Founding if the state was restored, and NewSecret if the coordinator generated the secret.
	Restored  bool `json:"restored,omitempty"`
	NewSecret bool `json:"new_secret,omitempty"`
}

// readRecord returns what a folder says of its coordinator. Its error wraps fs.ErrNotExist if it says nothing.
func readRecord(folder string) (record coordinatorRecord, err error) {
	path := filepath.Join(folder, recordFile)
	content, err := os.ReadFile(path)
	if err != nil {
		return record, err
	}
	if err := json.Unmarshal(content, &record); err != nil {
		return record, fmt.Errorf("%s: cannot parse the coordinator's configuration: %w", path, err)
	}
	return record, nil
}

// place says where a coordinator shall be, as far as somebody has said so.
type place struct {
	host string
	port int
	// join is TOKEN@HOST:PORT, or empty for the first one.
	join string
}

func (p place) addresses(host string) (services, log string) {
	return net.JoinHostPort(host, strconv.Itoa(p.port)), net.JoinHostPort(host, strconv.Itoa(p.port+logPortAfter))
}

// settle fills in who this coordinator is: as its folder says, or as the cluster says that it joins, or as the first one of a new cluster.
// founded is true until the first steps were told.
func (p place) settle(ctx context.Context, cfg *coordinator.Config) (founded bool, err error) {
	folder := cfg.Directory
	record, err := readRecord(folder)
	switch {
	case err == nil:
		if address, log := p.addresses(p.host); p.host != "" && (address != record.Address || log != record.RaftAddress) { // it has moved
			record.Address, record.RaftAddress = address, log
		}
		record.Storage = cmp.Or(cfg.Storage, record.Storage)
	case !errors.Is(err, fs.ErrNotExist):
		return false, err
	case p.join != "":
		record, err = p.enter(ctx, folder)
	case p.host != "":
		record, err = p.found(ctx, cfg)
	default:
		return false, usageError("this coordinator does not belong to a cluster yet; pass one of:\n  --host ADDRESS --storage URL   create a cluster; other machines reach this one at ADDRESS\n  --join TOKEN@HOST:PORT         join a cluster; get the token with 'weir node token --coordinator'")
	}
	if err != nil {
		return false, err
	}
	record.Profile = cmp.Or(cfg.Profile, record.Profile)
	if err := writeJSON(filepath.Join(folder, recordFile), record); err != nil {
		return false, err
	}
	secret, err := os.ReadFile(filepath.Join(folder, secretFile))
	if err != nil {
		return false, fmt.Errorf("read the cluster secret: %w", err)
	}
	cfg.Token = strings.TrimSpace(string(secret))
	if cfg.Credentials, err = openCredentials(folder); err != nil {
		return false, err
	}
	cfg.ID, cfg.Storage, cfg.Profile, cfg.Join = record.ID, record.Storage, record.Profile, record.Join
	cfg.Peers = []coordinator.Peer{{ID: record.ID, Address: record.Address, RaftAddress: record.RaftAddress}}
	return record.Founding, nil
}

// found makes the secret of a new cluster, if nobody has given one and no backup has laid it there.
func (p place) found(ctx context.Context, cfg *coordinator.Config) (coordinatorRecord, error) {
	if cfg.Storage == "" {
		return coordinatorRecord{}, usageError("--storage is not set; pass the URL of a blob store that all machines share for checkpoints and models, such as s3://bucket, or file:///srv/weir on a shared file system")
	}
	if host, err := net.Listen("tcp", net.JoinHostPort(p.host, "0")); err != nil {
		return coordinatorRecord{}, enroll.ExplainListen(err, p.host)
	} else if err := host.Close(); err != nil {
		return coordinatorRecord{}, err
	}
	if err := checkStorage(ctx, cfg.Storage); err != nil {
		return coordinatorRecord{}, fmt.Errorf("blob store %s cannot be used: %w", cfg.Storage, err)
	}
	restored, err := os.ReadFile(filepath.Join(cfg.Directory, secretFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return coordinatorRecord{}, err
	}
	secret := cmp.Or(os.Getenv("WEIR_TOKEN"), strings.TrimSpace(string(restored)))
	generated := secret == ""
	if generated {
		random := make([]byte, 32)
		rand.Read(random)
		secret = hex.EncodeToString(random)
	}
	if err := writeSecret(cfg.Directory, secret); err != nil {
		return coordinatorRecord{}, err
	}
	address, log := p.addresses(p.host)
	return coordinatorRecord{
		ID: "c1", Address: address, RaftAddress: log, Storage: cfg.Storage, Profile: "local",
		Founding: true, Restored: fileExists(filepath.Join(cfg.Directory, restoredFile)), NewSecret: generated,
	}, nil
}

// told notes that whoever has founded the cluster knows how to go on. The text may be deleted then.
func told(folder string) error {
	record, err := readRecord(folder)
	if err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(folder, restoredFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	record.Founding, record.Restored, record.NewSecret = false, false, false
	return writeJSON(filepath.Join(folder, recordFile), record)
}

// enter gets the secret of a cluster that is there.
func (p place) enter(ctx context.Context, folder string) (coordinatorRecord, error) {
	invitation, err := enroll.ParseInvitation(p.join)
	if err != nil {
		return coordinatorRecord{}, usageError("--join: %w", err)
	}
	// A token counts once, so that what follows must not fail for want of a folder.
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return coordinatorRecord{}, err
	}
	answer, err := enroll.Coordinator(ctx, enroll.CoordinatorConfig{
		Invitation: invitation, Host: p.host, Ports: [2]int{p.port, p.port + logPortAfter}, Format: state.Format,
	})
	if err != nil {
		return coordinatorRecord{}, err
	}
	if err := writeSecret(folder, answer.GetSecret()); err != nil {
		return coordinatorRecord{}, err
	}
	if err := writeJSON(filepath.Join(folder, credentialsFile), answer.GetCredentials()); err != nil {
		return coordinatorRecord{}, err
	}
	address, log := p.addresses(answer.GetHost())
	return coordinatorRecord{
		ID: answer.GetName(), Address: address, RaftAddress: log, Storage: answer.GetStorage(), Profile: answer.GetProfile(), Join: answer.GetCoordinators(),
	}, nil
}

func writeSecret(folder, secret string) error {
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return err
	}
	return atomicfile.Replace(filepath.Join(folder, secretFile), []byte(secret+"\n"))
}

func writeJSON(path string, value any) error {
	content, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		return err
	}
	return atomicfile.Replace(path, append(content, '\n'))
}

// credentialVariables open blob stores. Machines that join get them. Those of roles are for one machine and a few hours, and stay where they are.
var credentialVariables = []string{
	"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_REGION", "AWS_DEFAULT_REGION", "AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_KEY",
}

// openCredentials returns those of this process, or else those that it had before, which it takes into its environment.
func openCredentials(folder string) (map[string]string, error) {
	path := filepath.Join(folder, credentialsFile)
	credentials := make(map[string]string)
	for _, name := range credentialVariables {
		if value := os.Getenv(name); value != "" {
			credentials[name] = value
		}
	}
	if os.Getenv("AWS_SESSION_TOKEN") != "" {
		return nil, nil
	}
	if len(credentials) > 0 {
		return credentials, writeJSON(path, credentials)
	}
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err == nil {
		err = json.Unmarshal(content, &credentials)
	}
	if err != nil {
		return nil, fmt.Errorf("read the blob store credentials from %s: %w", path, err)
	}
	for name, value := range credentials {
		if err := os.Setenv(name, value); err != nil {
			return nil, err
		}
	}
	return credentials, nil
}
