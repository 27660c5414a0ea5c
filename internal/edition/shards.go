package edition

// ShardedServing adds the deploy setting shards, and serving processes that look up rows in each other.
const ShardedServing Edition = 3
