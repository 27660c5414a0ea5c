import { dirname } from 'node:path'
import { expect, test } from './harness'

const clicks = (day: number) =>
  ['user,item,click', ...Array.from({ length: 256 }, (_, i) => `u${(i + day) % 16},i${(i * day) % 23},${i % 3 ? 0 : 1}`)].join('\n')

const workflow = (days: string) => `apiVersion: weir/v1
kind: Workflow
name: shop
steps:
  split: {operator: split, with: {data: ${JSON.stringify(days)}, follow: true, label: click, categories: [user, item]}}
  train: {operator: train, with: {data: "\${steps.split.train}", optimizer: {name: adagrad, rate: 0.1}, batch: 32, workers: 1, servers: 1}}
  export: {operator: export, with: {model: "\${steps.train.model}", name: shop}}
`

test('a stream lists its segments, and a deployment its shards and labels', async ({ page, weir, write, checkPage }) => {
  const days = dirname(await write('days/1.csv', clicks(1)))
  await write('days/2.csv', 'user,click\nu1,0')
  await weir('submit', await write('shop.yaml', workflow(days)))
  await page.goto('/runs/last?step=train')
  const segments = page.getByRole('region', { name: 'Segments' })
  await expect(segments).toContainText('Following a stream: 2 segments, 1 broken')
  await write('days/3.csv', clicks(3))
  await expect(segments).toContainText('3.csv: 256 records')
  await checkPage('stream')
  await weir('run', 'end', 'last', '--watch')
  await expect(segments).toContainText('Stream ended')

  await weir('deploy', 'shop@1', '--shards', '2', '--log', '1', '--labels', '{click: {window: 1s, otherwise: 0}}')
  await page.goto('/serving/shop')
  await expect(page.getByText('among 2 shards')).toBeVisible()
  await expect(page.getByRole('region', { name: 'Training data' })).toContainText('data: deployment:shop')
  await checkPage('labels')
  await weir('deployment', 'rm', 'shop')
})
