// Descriptions of the built-in operators' outputs whose names do not explain themselves. The full list is in workflow/internal/operator.

const versions = 'Number of training steps'
const unknownShare = 'Fraction of categorical values not seen in training'

const descriptions: Record<string, string> = {
  'train.best': 'Training step, or round of trees, with the best validation score',
  'train.digest': 'Digest of the model parameters',
  'train.loss': 'Mean loss of the last training step',
  'train.lost': 'Updates recomputed after a parameter server failed (ssp and async modes)',
  'train.rounds': 'Number of boosting rounds',
  'train.rows': 'Rows in the embedding table',
  'train.score': 'Validation score',
  'train.skipped': 'Training steps skipped because the gradient was not finite',
  'train.versions': versions,
  'replicate.versions': versions,
  'evaluate.unknown_share': unknownShare,
  'predict.unknown_share': unknownShare,
}

/** describeOutput returns a short description of an operator's output, if there is one. */
export const describeOutput = (operator: string, output: string): string | undefined => descriptions[`${operator}.${output}`]
