package edition

// LargeLoops adds max_failures, and loops with more than a thousand items.
const LargeLoops Edition = 3
