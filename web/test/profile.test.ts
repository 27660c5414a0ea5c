import { expect, test } from './harness'

const training = `apiVersion: weir/v1
kind: Workflow
name: profiled
inputs: {data: {type: file}}
steps:
  split: {operator: split, with: {data: "\${inputs.data}", label: y}}
  train: {operator: train, with: {data: "\${steps.split.train}", optimizer: {name: sgd, learning_rate: 0.01}, batch: 2, epochs: 20}}
`

/** largeJob is a profile of 64 workers and 16 servers, in which worker 37 becomes slow halfway. */
function largeJob() {
  const busy = (early: number, late: number) => Array.from({ length: 90 }, (_, period) => (period < 45 ? early : late))
  const workers = Array.from({ length: 64 }, (_, i) => ({
    name: `worker ${i}`,
    node: `node${i >> 2}`,
    seconds: i === 37 ? { compute: 6, paused: 8, send: 1 } : { compute: 3 + (i % 5) / 10, send: 1, wait_servers: 1, wait_workers: 10 },
    busy: busy(0.8, i === 37 ? 1 : 0.25),
  }))
  const servers = Array.from({ length: 16 }, (_, i) => ({
    name: `server ${i}`,
    node: `node${i}`,
    seconds: { update: 1, replicate: 0.5, send: 2, checkpoint: 0.5, wait_workers: 11 },
    busy: busy(0.5, 0.2),
  }))
  const text = 'Worker 37 on node9 is paused or short of CPU 53% of the time.'
  const verdict = { cause: 'slow_worker', text, process: 'worker 37', node: 'node9', lost: 0.78, step_seconds: 0.42 }
  const traffic = { sent_bytes_per_step: 2048, received_bytes_per_step: 4096, round_trip_seconds: 0.02, retransmitted: 0.015 }
  const links = [{ node: 'node0', measured: true, ...traffic }, { node: 'node1' }]
  return { step: 'train', verdict, links, processes: [...workers, ...servers], period_seconds: 8 }
}

test('the profile has a bar and a heat map for each process', async ({ page, weir, write, checkPage }) => {
  const data = await write(
    'points.csv',
    `x,y\n${Array.from({ length: 200 }, (_, i) => `${i % 17},${i % 17 > 8 ? 'a' : 'b'}`).join('\n')}\n`,
  )
  const output = await weir('submit', await write('profiled.yaml', training), '-p', `data=${data}`, '--fresh', '--watch', '-o', 'json')
  const { number } = JSON.parse(output) as { number: number }
  await page.goto(`/runs/${number}?tab=profile`)
  const table = page.getByRole('table', { name: 'Time by process' })
  await expect(table.getByRole('row', { name: /worker 0/ }).getByRole('img', { name: /Compute \d+%/ })).toBeVisible()

  await page.route('**/runs/*/profile*', (route) => route.fulfill({ json: largeJob() }))
  // Whether a real job is slow enough for a verdict depends on the machine.
  const json = await (await page.request.get(`/api/v1/runs/${number}`)).json()
  for (const step of json.run.steps) step.verdict = largeJob().verdict
  await page.route(`**/api/v1/runs/${number}`, (route) => route.fulfill({ json }))
  await page.reload()
  await expect(page.getByRole('link', { name: 'Why is it slow?' })).toBeVisible()
  await expect(table.getByRole('row')).toHaveCount(81)
  await expect(table.getByRole('row', { name: /worker 37/ }).getByRole('img', { name: /Paused 53%/ })).toBeVisible()
  const links = page.getByRole('table', { name: 'Network links' })
  await expect(links.getByRole('row', { name: /node0.*20\.00 ms.*1\.5%/ })).toBeVisible()
  await expect(links.getByRole('row', { name: /node1 Not measured/ })).toBeVisible()
  await checkPage('run-profile')
})
