import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from './harness'

test('a schedule can be triggered, paused and deleted', async ({ page, weir, checkPage }) => {
  const dir = mkdtempSync(join(tmpdir(), 'weir-'))
  const file = join(dir, 'nightly.yaml')
  writeFileSync(
    file,
    `apiVersion: weir/v1
kind: Workflow
name: nightly
start: [{cron: "0 3 * * *", zone: Europe/Zurich}]
steps: {hello: {operator: command, with: {command: [echo, hello], code: none}}}
`,
  )
  await weir('schedule', 'add', file)
  rmSync(dir, { recursive: true })
  await page.goto('/schedules')
  const row = page.getByRole('listitem').filter({ hasText: 'nightly' })
  await expect(row).toContainText('every day at 03:00 (Europe/Zurich)')
  await row.getByTitle('More actions for nightly').click()
  await page.getByRole('menuitem', { name: 'Run now' }).click()
  await expect(row.getByRole('link', { name: /run \d+/ })).toBeVisible()
  await checkPage('schedules')
  await row.getByRole('button', { name: 'Pause' }).click()
  await expect(row).toContainText('paused')
  await row.getByTitle('More actions for nightly').click()
  await page.getByRole('menuitem', { name: 'Delete' }).click()
  await page.getByRole('button', { name: 'Delete', exact: true }).click()
  await expect(row).toHaveCount(0)
})
