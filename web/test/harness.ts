// Fixtures for all tests: import { expect, test } from './harness'
//
//   page       a logged-in browser page
//   weir       runs the CLI and returns its output: await weir('submit', 'examples/hello/hello.yaml', '--watch')
//   write      writes a temporary file and returns its path: await write('train.yaml', text)
//   checkPage  runs axe in both themes and two widths: await checkPage('home'). With WEIR_TEST_SCREENSHOTS=1, it also
//              saves screenshots to test/screenshots.
import { execFile } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { test as base, expect } from '@playwright/test'
import type Axe from 'axe-core'

export { expect }

const root = resolve(import.meta.dirname, '../..')
const screenshots = join(import.meta.dirname, 'screenshots')
const run = promisify(execFile)

/** weir runs the CLI in the repository root and returns its stdout. It throws, with stderr, if the command fails. */
export async function weir(...args: string[]): Promise<string> {
  const { stdout } = await run(process.env.WEIR ?? 'weir', args, { cwd: root, encoding: 'utf8' })
  return stdout
}

const axeSource = readFileSync(join(root, 'web/node_modules/axe-core/axe.min.js'), 'utf8')
declare const axe: typeof Axe // defined in the page by axeSource

/** The variants of a page, with the options of axe if it checks them. Colors depend only on the theme, and nothing else does. */
const variants: { colorScheme: 'light' | 'dark'; width: number; options?: Axe.RunOptions }[] = [
  { colorScheme: 'light', width: 390, options: { rules: { 'color-contrast': { enabled: false } } } },
  { colorScheme: 'dark', width: 390 },
  { colorScheme: 'light', width: 1280, options: {} },
  { colorScheme: 'dark', width: 1280, options: { runOnly: ['color-contrast', 'link-in-text-block'] } },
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
      if (await page.evaluate(() => typeof axe === 'undefined')) await page.evaluate(axeSource)
      for (const { colorScheme, width, options } of variants) {
        if (!options && !process.env.WEIR_TEST_SCREENSHOTS) continue
        await page.emulateMedia({ colorScheme, reducedMotion: 'reduce' })
        await page.setViewportSize({ width, height: 800 })
        await page.evaluate(() => new Promise((drawn) => requestAnimationFrame(() => requestAnimationFrame(drawn))))
        if (process.env.WEIR_TEST_SCREENSHOTS) await page.screenshot({ path: join(screenshots, `${name}-${colorScheme}-${width}.png`) })
        if (!options) continue
        // Frames hold only users' files.
        const violations = await page.evaluate(
          async (options) => (await axe.run({ ...options, iframes: false, resultTypes: ['violations'] })).violations,
          options,
        )
        const found = violations.map((v) => `${v.id}: ${v.help}\n${v.nodes.map((n) => `  ${n.target}: ${n.failureSummary}`).join('\n')}`)
        expect(found.join('\n'), `axe, ${name}, ${colorScheme}, ${width} pixels wide`).toBe('')
      }
      await page.emulateMedia({ colorScheme: null })
      await page.setViewportSize({ width: 1280, height: 800 })
    })
  },
})
