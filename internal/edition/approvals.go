package edition

// Approvals adds the approve and alias operators.
const Approvals Edition = 3
