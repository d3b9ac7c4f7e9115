// The names `instar` and `@instar/…` on the npm registry are not ours. A command that fetches one of them would run a stranger's code.
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'

const root = join(import.meta.dirname, '../..')

const fetching = String.raw`\b(?:npx|pnpx|bunx|(?:npm|pnpm|yarn|bun) (?:\S+ )*?(?:i|install|add|exec|x|dlx|init|create|link|pack|update))`
const otherWords = String.raw`(?: +[^\s\x60&|;]+)*?`
const ourName = String.raw`["']?(?:@instar\b|instar(?![\w./-]))`
const fetchesOurName = new RegExp(`${fetching}${otherWords} +(?:--package=)?${ourName}`)

test('no page, message or script contains a command that fetches Instar from a registry', () => {
  const patterns = [
    '*.md',
    '{.ci,bin,findings}/!(times)',
    'scripts/**/*.*',
    'docs/**/*.*',
    'packages/*/*.md',
    'packages/*/{bin,src}/**/*.*'
  ]
  const files = globSync(patterns, { cwd: root })
  expect(files).toEqual(expect.arrayContaining(['README.md', 'docs/reference/cli.md', 'packages/cli/src/program.ts']))
  const found = files.flatMap(file =>
    readFileSync(join(root, file), 'utf8')
      .split('\n')
      .filter(line => fetchesOurName.test(line))
      .map(line => `${file}: ${line}`)
  )
  expect(found).toEqual([])
})

test.each([
  ['npx instar status', true],
  ['run `npx --yes instar@latest`', true],
  ['npx --package=@instar/cli -c status', true],
  ['npm exec -- instar', true],
  ['npm --global install instar', true],
  ['npm i zod "@instar/client"', true],
  ['pnpm dlx instar', true],
  ['npm install ./instar-client-0.0.0.tgz', false],
  ['npm install && instar status', false]
])('the search classifies "%s" correctly', (command, fetches) => {
  expect(fetchesOurName.test(command)).toBe(fetches)
})
