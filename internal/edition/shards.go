package edition

// ShardedServing adds the "shards" setting of deploy, and serving processes that fetch rows from each other.
const ShardedServing Edition = 3
