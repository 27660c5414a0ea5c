package edition

// VerifiedModules makes a training job record the seed of its program's constructor, which a warm start keeps, and a few
// outputs of a module, which a loaded model must reproduce.
const VerifiedModules Edition = 6
