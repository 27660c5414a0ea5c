package edition

// Hosting lets a worker run its job's parameter server. It changes no result.
const Hosting Edition = 8
