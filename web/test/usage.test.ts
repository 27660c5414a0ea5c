import { expect, test } from './harness'

const naps = `apiVersion: weir/v1
kind: Workflow
name: naps
steps:
  long: {operator: command, resources: {memory: 128MiB}, with: {command: [sleep, "5.5"]}}
  brief: {operator: command, with: {command: ["true"]}}
`

test('a run and the cluster show CPU and memory over time', async ({ page, weir, write, checkPage }) => {
  const { number } = JSON.parse(await weir('submit', await write('naps.yaml', naps), '--watch', '-o', 'json')) as { number: number }
  await page.goto(`/runs/${number}?tab=resources`)
  await expect(page.getByRole('region', { name: 'Usage of long' }).getByRole('figure')).toHaveCount(2)
  const processes = page.getByRole('table', { name: 'Processes' })
  await expect(processes.getByRole('row', { name: /long/ })).toContainText(/\d.* of 128 MiB/)
  await expect(processes.getByRole('row', { name: /brief/ })).toContainText('not measured')
  await checkPage('run-resources')
  await processes.getByRole('link').first().click()
  await expect(page.getByRole('region', { name: 'Queue history' }).getByRole('figure', { name: 'Steps', exact: true })).toBeVisible()
  await expect(page.getByRole('region', { name: /^Usage of/ }).getByRole('figure')).toHaveCount(2)
})
