import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from './harness'

test('an approval is rejected in the list, and approved on the run after a retry', async ({ page, weir, checkPage }) => {
  const dir = mkdtempSync(join(tmpdir(), 'weir-'))
  const file = join(dir, 'release.yaml')
  writeFileSync(
    file,
    `apiVersion: weir/v1
kind: Workflow
name: release
steps: {review: {operator: approve, timeout: 2h, with: {message: "Ship <b>version 2</b>?"}}}
`,
  )
  await weir('submit', file)
  rmSync(dir, { recursive: true })
  await page.goto('/approvals')
  const row = page.getByRole('listitem').filter({ hasText: 'Ship <b>version 2</b>?' })
  const run = (await row.getByRole('link').getAttribute('href')) ?? ''
  await checkPage('approvals')
  await row.getByRole('button', { name: 'Reject…' }).click()
  await page.getByLabel('Comment').fill('not today')
  await page.getByRole('button', { name: 'Reject', exact: true }).click()
  await expect(row).toHaveCount(0)

  await page.goto(run)
  await expect(page.getByLabel('Run status')).toContainText('not today')
  await weir('run', 'retry', run.replace('/runs/', ''))
  await expect(page.getByRole('button', { name: 'Approve…' })).toBeVisible()
  await checkPage('run-approval')
  await page.getByRole('button', { name: 'Approve…' }).click()
  await page.getByRole('button', { name: 'Approve', exact: true }).click()
  await expect(page.getByLabel('Run status')).toContainText('Succeeded')
})
