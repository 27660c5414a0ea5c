package e2e

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

const postgresPassword = `made-up 'pass"word`

// postgres is a PostgreSQL server whose user weir needs a password.
type postgres struct{ dir, port string }

// startPostgres installs and starts a server. Root may not run one, so it is not in the user's cache directory, which
// another user may be unable to read.
func startPostgres(t *testing.T) postgres {
	t.Helper()
	soak.Only(t)
	if _, err := exec.LookPath("micromamba"); err != nil {
		t.Skip("SKIPPED: micromamba is not installed")
	}
	dir, err := os.MkdirTemp("", "postgres")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	install := exec.Command("micromamba", "create", "-y", "-q", "-p", dir+"/programs", "-c", "conda-forge", "--override-channels", "postgresql=18.6")
	if output, err := install.CombinedOutput(); err != nil {
		t.Fatalf("install PostgreSQL: %v\n%s", err, output)
	}
	attributes := exitWithParent()
	if os.Geteuid() == 0 {
		const nobody = 65534
		attributes.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
		if err := os.Chown(dir, nobody, nobody); err != nil {
			t.Fatal(err)
		}
	}
	command := func(program string, arguments ...string) *exec.Cmd {
		c := exec.Command(filepath.Join(dir, "programs", "bin", program), append(arguments, "-D", "data")...)
		c.Dir, c.Env, c.SysProcAttr = dir, []string{}, attributes
		return c
	}
	initdb := command("initdb", "-U", "postgres", "-E", "UTF8", "--no-sync", "--auth-local=trust", "--auth-host=scram-sha-256")
	if output, err := initdb.CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, output)
	}
	db := postgres{dir, fmt.Sprint(reservePorts(t))}
	server := command("postgres", "-h", "127.0.0.1", "-p", db.port, "-k", dir, "-c", "timezone=Asia/Kathmandu", "-c", "datestyle=German")
	server.Stderr = t.Output()
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = server.Process.Signal(syscall.SIGINT) // It may have exited already.
		_ = server.Wait()                         // Its output has been logged.
	})
	db.await(t, "SELECT true")
	db.must(t, "-c", "CREATE USER weir PASSWORD $$"+postgresPassword+"$$")
	return db
}

func (db postgres) psql(t *testing.T, arguments ...string) result {
	t.Helper()
	return run(t, filepath.Join(db.dir, "programs", "bin", "psql"), []string{"PGCLIENTENCODING=UTF8"},
		append([]string{"-XAtq", "-v", "ON_ERROR_STOP=1", "-h", db.dir, "-p", db.port, "-U", "postgres"}, arguments...)...)
}

func (db postgres) must(t *testing.T, arguments ...string) string {
	t.Helper()
	r := db.psql(t, arguments...)
	if r.code != 0 {
		t.Fatalf("psql %q: %s", arguments, r.stderr)
	}
	return strings.TrimSpace(r.stdout)
}

func (db postgres) expect(t *testing.T, query, want string) {
	t.Helper()
	if got := db.must(t, "-c", query); got != want {
		t.Errorf("%s: got %s, want %s", query, got, want)
	}
}

// await polls until a query yields true.
func (db postgres) await(t *testing.T, query string) {
	t.Helper()
	awaitSuccess(t, func() error {
		if r := db.psql(t, "-c", query); r.stdout != "t\n" {
			return fmt.Errorf("%s: %+v", query, r)
		}
		return nil
	})
}

const awkwardCustomers = `INSERT INTO customers VALUES
	(-9223372036854775808, '', NULL, NULL, 1, true),
	(9007199254740993, E'"a", ''b''\r\n\\.\n\té€', '2026-03-29 02:30:00.000001+05:45', '', 2, true),
	(9223372036854775806, 'NA', '1969-12-31 23:59:59.999999-08', 'pro', 18, false),
	(9223372036854775807, E'\\N', NULL, 'pro', 19, false)`

// gates makes a load wait halfway through its rows, or in its commit, while the table gates has that row.
const gates = `CREATE TABLE gates (name text);
CREATE FUNCTION wait() RETURNS trigger SECURITY DEFINER LANGUAGE plpgsql AS $$ BEGIN
	WHILE EXISTS (SELECT FROM gates WHERE name = TG_NAME) LOOP PERFORM pg_sleep(0.02); END LOOP;
	RETURN NEW;
END $$;
CREATE TRIGGER halfway BEFORE INSERT ON predictions FOR EACH ROW WHEN (NEW.id = 1000) EXECUTE FUNCTION wait();
CREATE CONSTRAINT TRIGGER committing AFTER INSERT ON predictions INITIALLY DEFERRED FOR EACH ROW WHEN (NEW.id = 1000) EXECUTE FUNCTION wait()`

func TestPythonPostgresRecipe(t *testing.T) {
	db, interpreter := startPostgres(t), python.With(t, "uv", "pyarrow")
	c := newRecipeCluster(t, []string{"WEIR_PYTHON=" + interpreter}, "PGPASSWORD="+postgresPassword)
	example := absPath(t, "..", "..", "examples", "postgres")
	db.must(t, "-f", filepath.Join(example, "schema.sql"), "-c", awkwardCustomers, "-c", gates)
	spec, database := filepath.Join(example, "postgres.yaml"), "database=postgresql://weir@"+net.JoinHostPort("127.0.0.1", db.port)+"/postgres"
	// expectPredictions checks that a run has one row per customer, with the customer's values and a correct prediction.
	expectPredictions := func(record *runRecord) {
		t.Helper()
		db.expect(t, `SELECT count(*) = (SELECT count(*) FROM customers), count(*) FILTER (WHERE
			(p.id, p.note, p.signed_up, probability > 0.5) IS DISTINCT FROM (c.id, c.note, c.signed_up, churned) AND visits NOT IN (4, 5, 6, 7))
			FROM (SELECT * FROM predictions WHERE run = '`+record.ID+`') p FULL JOIN customers c ON p.id = c.id`, "t|0")
	}

	first := c.submitCached(t, spec, "-p", database)
	expectPredictions(first)
	const want = `[(-9223372036854775808, '', 'None', None), (1, None, '2026-01-01 00:00:00+00:00', 'team'), ` +
		`(9007199254740993, '"a", \'b\'\r\n\\.\n\t\xe9\u20ac', '2026-03-28 20:45:00.000001+00:00', ''), ` +
		`(9223372036854775806, 'NA', '1970-01-01 07:59:59.999999+00:00', 'pro'), (9223372036854775807, '\\N', 'None', 'pro')]`
	got := c.exported(t, interpreter, first,
		"ascii([(r['id'], r['note'], str(r['signed_up']), r['plan']) for r in table.to_pylist() if not 1 < r['id'] <= 2000])")
	if got != want {
		t.Errorf("exported\n%s, want\n%s", got, want)
	}

	db.must(t, "-c", "DELETE FROM customers WHERE id BETWEEN 1 AND 4; UPDATE customers SET note = 'today' WHERE id = 10")
	expectPredictions(c.submitCached(t, spec, "-p", database))

	// The first attempt is killed halfway. The second is killed in its commit, which succeeds while the third has started.
	db.must(t, "-c", "INSERT INTO gates VALUES ('halfway'), ('committing')")
	killed := c.startRun(t, spec, "-p", database)
	for _, gate := range []struct{ name, statement string }{{"halfway", "COPY"}, {"committing", "COMMIT"}} {
		db.await(t, "SELECT true FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND query LIKE '"+gate.statement+"%'")
		for pid, command := range c.processes() {
			if strings.Contains(command, "python3 load.py") {
				if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
					t.Fatal(err)
				}
			}
		}
		db.await(t, "SELECT true FROM pg_stat_activity WHERE wait_event = 'advisory'")
		db.expect(t, "SELECT count(*) FROM predictions WHERE run = '"+killed.ID+"'", "0")
		db.must(t, "-c", "DELETE FROM gates WHERE name = '"+gate.name+"'")
	}
	c.awaitEnd(t, killed)
	expectPredictions(killed)
	if attempt := killed.step(t, "load").Attempt; attempt != 3 {
		t.Errorf("load succeeded in attempt %d, want 3", attempt)
	}
	db.await(t, "SELECT n_tup_del = 2000 FROM pg_stat_user_tables WHERE relname = 'predictions'") // the rows of the second attempt
	db.expect(t, "SELECT count(*) FROM predictions", "6004")

	db.must(t, "-c", "ALTER TABLE customers ALTER visits TYPE numeric")
	c.mustPrint(t, "submit --watch --set export.retries=0 -p "+database+" "+spec, "column visits: type numeric is not supported")
}
