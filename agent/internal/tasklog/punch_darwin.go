package tasklog

// punchHole does nothing. The space is freed when the process exits and its file is deleted.
func punchHole(string, int64) {}
