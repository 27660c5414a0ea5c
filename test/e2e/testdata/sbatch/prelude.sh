# Helper functions for the sessions.

# name NAME ID sets the variable NAME, and replaces the id with <NAME> in the output.
name() { printf -v "$1" %s "$2"; echo "$2 $1" >> .names; }

# submit NAME ARGS... calls sbatch.
submit() { name "$1" "$(sbatch --parsable "${@:2}")"; }

# await COMMAND... returns when the command succeeds.
await() {
  local deadline=$((SECONDS + ${patience:-90}))
  until "$@"; do
    ((SECONDS < deadline)) || { echo "timed out waiting for: $*"; exit 1; }
    sleep 0.5 # Each check may start a process, and all sessions poll at the same time.
  done
}
export -f await

# is ID FORMAT TEXT succeeds if squeue prints that text for the job.
is() { [ "$(squeue -h -j "$1" -o "$2")" = "$3" ]; }

# finish ID... waits until the jobs have left the queue.
finish() { for id; do await is "$id" %i ""; done; }

# show ID KEY... prints these fields of a job from scontrol.
show() { scontrol -o show job "$1" | tr ' ' '\n' | grep -E "^($(IFS='|'; echo "${*:2}"))=" | paste -sd ' '; }

# verdict ID... waits for the jobs, and prints their states and exit codes.
verdict() { for id; do finish "$id"; show "$id" JobState ExitCode; done; }

# try COMMAND... prints the exit code too.
try() { "$@"; echo "exit $?"; }

# timeless masks the time in messages about the end of a job.
timeless() { sed -E 's/[0-9-]{10}T[0-9:]{8}/<time>/' "$@"; }
