// These tests compare the pages for authors and operators with the code that they quote.

import { globSync } from 'node:fs'
import { defaultTiming } from '@instar/formats'
import { expect, test } from 'vitest'
import { guidePaths, readRepositoryFile, repositoryRoot } from './guides.js'

const sources = globSync('packages/*/src/**/*.ts', { cwd: repositoryRoot })
  .map(readRepositoryFile)
  .join('\n')
  .toLowerCase()

test('the index links to every page', () => {
  const index = readRepositoryFile('docs/README.md')
  expect(guidePaths.filter(page => !index.includes(`](${page.slice('docs/'.length)})`))).toEqual([])
})

test('the README and the index lead each of four readers to the same tutorial', () => {
  const tutorialsOf = (page: string) =>
    readRepositoryFile(page).match(/(?<=^\| [^|]+ \| \[[^\]]+\]\((?:docs\/)?)start\/[\w-]+/gm)
  expect(tutorialsOf('README.md')).toEqual(['start/board', 'start/libp2p', 'start/gitea', 'start/first-network'])
  expect(tutorialsOf('docs/README.md')).toEqual(tutorialsOf('README.md'))
})

test('the code in the guides compiles: each excerpt is in the file that it names', () => {
  const text = ['README.md', ...guidePaths].map(readRepositoryFile).join('\n')
  const excerpts = [...text.matchAll(/^```ts\n\/\/ ((?:packages|test)\/\S+)\n([\s\S]*?)^```/gm)]
  expect(excerpts.length).toBeGreaterThan(20)
  for (const [, path = '', code = ''] of excerpts) {
    // `// …` in an excerpt stands for lines that it leaves out.
    for (const part of withoutDocstrings(code).split(/^\s*\/\/ …\n/m))
      expect(withoutDocstrings(readRepositoryFile(path))).toContain(part.trim())
  }
})

test('the README shows the commands of the Gitea recipe', () => {
  const commands = readRepositoryFile('README.md').match(/^instar .*\n/gm) ?? []
  expect(commands).toHaveLength(3)
  for (const command of commands) expect(readRepositoryFile('docs/start/gitea.md')).toContain(command)
})

test('the reference explains every field of `timing`, and no other', () => {
  const fields = firstColumn('docs/reference/configuration.md', 'timing').flatMap(namesIn)
  expect(fields.sort()).toEqual(Object.keys(defaultTiming).sort())
})

test('peers really report the problems and metrics that operators are told to watch', () => {
  const page = 'docs/operating/monitoring.md'
  const parts = [
    ...firstColumn(page, 'Problems').flatMap(sentence => sentence.split('…')),
    ...firstColumn(page, 'Metrics').flatMap(namesIn)
  ]
  expect(parts.filter(part => !sources.includes(part.trim().toLowerCase()))).toEqual([])
})

function withoutDocstrings(code: string): string {
  return code.replaceAll(/^ *\/\*\*[\s\S]*?\*\/\n/gm, '')
}

function namesIn(cell: string): string[] {
  return cell.match(/(?<=`)\w+(?=`)/g) ?? []
}

/** Reads the first cell of each row of the table under a heading. Throws if there is no such table. */
function firstColumn(page: string, heading: string): string[] {
  const sections = readRepositoryFile(page).split(/^## /m)
  const section = sections.find(each => each.startsWith(`${heading}\n`))!
  return section.match(/(?<=^\| )[^|]+/gm)!.slice(1)
}
