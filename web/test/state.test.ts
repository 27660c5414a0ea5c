import { driftByColumn, findingsOf, isTrend } from '../src/pages/serving/findings'
import { stateOf } from '../src/pages/serving/state'
import { expect, test } from './harness'

test('the state of a deployment follows from its fields, not from the wording of its summary', () => {
  const versions = [{ version: 2 }]
  const blocked = { version: 2, replicas: 2, reason: 'not enough memory' }
  expect(stateOf({ deployment: { version: 2, replicas: 1, ready_versions: [2] }, versions })).toBe('succeeded')
  expect(stateOf({ deployment: { ...blocked, ready_versions: [0, 0] }, versions })).toBe('failed')
  expect(stateOf({ deployment: { ...blocked, ready_versions: [2, 0] }, versions })).toBe('succeeded')
  expect(stateOf({ deployment: { ...blocked, replicas: 0 }, versions })).toBe('succeeded') // scaled to zero
  expect(stateOf({ deployment: { replicas: 1 } })).toBe('failed') // no version yet
  expect(stateOf({ deployment: { version: 2, trial: {} }, versions })).toBe('running')
})

test('a column has no drift only if it is known to have been compared', () => {
  const measured = { drift_records: 500, measured_inputs: 2, measured_outputs: true }
  const statuses = (figures: Parameters<typeof driftByColumn>[0], inputs = ['a', 'b'], muted: string[] = []) =>
    Object.fromEntries(driftByColumn({ ...measured, ...figures }, inputs, muted).map(({ name, status }) => [name, status]))
  expect(statuses({ drifted: [{ name: 'b', psi: 0.2 }] })).toEqual({ a: 'No drift', b: 'Moderate drift', weir_prediction: 'No drift' })
  expect(statuses({}, ['a', 'b'], ['a']).a).toBe('Muted')
  expect(statuses({ drift_records: 199 }).a).toBe('Too few records')
  expect(statuses({ measured_inputs: 1, unmeasured_inputs: ['a'] })).toMatchObject({ a: 'Not measured', b: 'No drift' })
  expect(statuses({ measured_outputs: false }).weir_prediction).toBe('Not measured')

  // The API cuts both lists at ten.
  const ten = [...'0123456789']
  expect(statuses({ measured_inputs: 11, drifted: ten.map((name) => ({ name, psi: 1 })) }, [...ten, 'a']).a).toBe('Not reported')
  expect(statuses({ measured_inputs: 1, unmeasured_inputs: ten }, [...ten, 'a', 'b']).a).toBe('Not reported')
})

test('errors come before warnings, and a healthy deployment has no finding', () => {
  expect(findingsOf({ versions: [{ version: 1, failed: 0 }] }, { versions: [{ version: 1 }] })).toEqual([])
  const versions = [
    { version: 1, rejected: 0.5, top_rejection: { status: 400, message: 'bad' } },
    { version: 2, failed: 0.0002 },
  ]
  expect(findingsOf({ versions }).map(({ text }) => text)).toEqual([
    'Version 2 failed on 0.02% of its recent requests.',
    'Version 1 rejected 50% of its recent requests as invalid. Most frequent error: 400 bad',
  ])
})

test('a trend needs three periods over ten minutes', () => {
  expect([[], [0, 60, 120], [0, 86400], [0, 300, 600]].map(isTrend)).toEqual([false, false, false, true])
})
