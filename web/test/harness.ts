// Fixtures for all tests: import { expect, test } from './harness'
//
//   page       a logged-in browser page
//   weir       runs the CLI and returns its output: await weir('submit', 'examples/hello/hello.yaml', '--watch')
//   write      writes a temporary file and returns its path: await write('train.yaml', text)
//   checkPage  runs axe in both themes and two widths: await checkPage('home'). With WEIR_TEST_SCREENSHOTS=1, it also
//              saves screenshots to test/screenshots.
import { execFile } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { promisify } from 'node:util'
import AxeBuilder from '@axe-core/playwright'
import { test as base, expect } from '@playwright/test'

export { expect }

const root = resolve(import.meta.dirname, '../..')
const screenshots = join(import.meta.dirname, 'screenshots')
const run = promisify(execFile)

/** weir runs the CLI in the repository root and returns its stdout. It throws, with stderr, if the command fails. */
export async function weir(...args: string[]): Promise<string> {
  const { stdout } = await run(process.env.WEIR ?? 'weir', args, { cwd: root, encoding: 'utf8' })
  return stdout
}

/** The variants of a page, with the axe rules to check if not all. The themes differ only in their colors. */
const variants: { colorScheme: 'light' | 'dark'; width: number; rules?: string[] }[] = [
  { colorScheme: 'light', width: 390 },
  { colorScheme: 'dark', width: 390, rules: [] },
  { colorScheme: 'light', width: 1280 },
  { colorScheme: 'dark', width: 1280, rules: ['color-contrast', 'link-in-text-block'] },
]

interface Fixtures {
  weir: typeof weir
  write: (name: string, text: string) => Promise<string>
  checkPage: (name: string) => Promise<void>
}

export const test = base.extend<Fixtures>({
  // biome-ignore lint/correctness/noEmptyPattern: Playwright reads a fixture's dependencies from this pattern
  baseURL: async ({}, use) => use(process.env.WEIR_TEST_URL),
  // biome-ignore lint/correctness/noEmptyPattern: as above
  storageState: async ({}, use) => use(join(process.env.WEIR_TEST_DIR ?? '', 'browser.json')),
  // biome-ignore lint/correctness/noEmptyPattern: as above
  weir: async ({}, use) => use(weir),
  // biome-ignore lint/correctness/noEmptyPattern: as above
  write: async ({}, use, info) => {
    await use(async (name, text) => {
      const path = info.outputPath(name)
      mkdirSync(dirname(path), { recursive: true })
      writeFileSync(path, text)
      return path
    })
  },
  checkPage: async ({ page }, use) => {
    await use(async (name) => {
      for (const { colorScheme, width, rules } of variants) {
        if (rules?.length === 0 && !process.env.WEIR_TEST_SCREENSHOTS) continue
        await page.emulateMedia({ colorScheme, reducedMotion: 'reduce' })
        await page.setViewportSize({ width, height: 800 })
        await page.evaluate(() => new Promise((drawn) => requestAnimationFrame(() => requestAnimationFrame(drawn))))
        if (process.env.WEIR_TEST_SCREENSHOTS) await page.screenshot({ path: join(screenshots, `${name}-${colorScheme}-${width}.png`) })
        if (rules?.length === 0) continue
        // The default mode opens a second page for each analysis, which only pages with frames need.
        const axe = new AxeBuilder({ page }).setLegacyMode().options({ resultTypes: ['violations'] })
        if (rules) axe.withRules(rules)
        else if (width < 1280) axe.disableRules('color-contrast') // It takes half of the time, and colors do not depend on the width.
        const { violations } = await axe.analyze()
        const found = violations.map((v) => `${v.id}: ${v.help}\n${v.nodes.map((n) => `  ${n.target}: ${n.failureSummary}`).join('\n')}`)
        expect(found.join('\n'), `axe, ${name}, ${colorScheme}, ${width} pixels wide`).toBe('')
      }
      await page.emulateMedia({ colorScheme: null })
      await page.setViewportSize({ width: 1280, height: 800 })
    })
  },
})
