package edition

// RowFiles makes an export store a large embedding table in several files, which older nodes cannot serve.
const RowFiles Edition = 3
