// These tests keep the links and the citations of the documentation in order.

import { existsSync, globSync, readdirSync, readFileSync } from 'node:fs'
import { basename, dirname, join, resolve } from 'node:path'
import { versionPhases } from '@instar/formats'
import { describe, expect, test } from 'vitest'

const root = join(import.meta.dirname, '../..')
const read = (path: string): string => readFileSync(join(root, path), 'utf8')
const find = (...patterns: string[]): string[] =>
  globSync(patterns, { cwd: root, exclude: path => ['node_modules', 'dist'].includes(basename(path)) }).sort()

const folders = '{docs,findings,packages,scripts,test}'
const pages = find('*.md', `${folders}/**/*.md`)

/** Finds the anchors of a page: the explicit ones, and those that GitHub makes for headings. */
function anchorsOf(text: string): ReadonlySet<string> {
  const explicit = [...text.matchAll(/<a id="([^"]+)"><\/a>/g)].map(([, id]) => id ?? '')
  const headings = [...text.matchAll(/^#{1,6} (.+)$/gm)].map(([, heading]) => slugOf(heading ?? ''))
  return new Set([...explicit, ...headings])
}

/** Returns the anchor that GitHub makes for a heading. */
function slugOf(heading: string): string {
  return heading
    .toLowerCase()
    .replace(/\[([^\]]*)\]\([^)]*\)/g, '$1')
    .replace(/[^\p{L}\p{N}\s_-]/gu, '')
    .replace(/\s/g, '-')
}

function linksOf(text: string): string[] {
  const prose = text.replace(/^```[\s\S]*?^```/gm, '').replace(/`[^`\n]*`/g, '')
  return [...prose.matchAll(/\]\(([^()\s]+)\)/g)].map(([, target]) => target ?? '')
}

function brokenLinks(page: string, text: string): string[] {
  return linksOf(text)
    .filter(target => !/^[a-z]+:/.test(target))
    .filter(target => {
      const [path = '', anchor] = target.split('#')
      const file = path === '' ? join(root, page) : resolve(root, dirname(page), path)
      if (!existsSync(file)) return true
      return anchor !== undefined && file.endsWith('.md') && !anchorsOf(readFileSync(file, 'utf8')).has(anchor)
    })
    .map(target => `${page} links to ${target}`)
}

describe('links', () => {
  test('every relative link has a target', () => {
    expect(pages.flatMap(page => brokenLinks(page, read(page)))).toEqual([])
  })

  test('a link to a missing file or heading is found', () => {
    const text =
      '[a](nowhere.md) [b](docs/dependencies.md#dependencies) [c](docs/dependencies.md#nothing) [d](https://example.org) `[e](x.md)`'
    expect(brokenLinks('README.md', text)).toEqual([
      'README.md links to nowhere.md',
      'README.md links to docs/dependencies.md#nothing'
    ])
  })
})

describe('citations', () => {
  const anchors = find('docs/internals/**/*.md').flatMap(page => read(page).match(/(?<=<a id=")[prs]\d\w*/g) ?? [])
  const decisions = readdirSync(join(root, 'docs/internals/decisions')).filter(name => name !== 'README.md')
  const targets = [...anchors, ...decisions.map(name => `decision ${Number.parseInt(name)}`)]

  /** Returns the rules, sections, decisions and pages that a text cites, and that do not exist. */
  function unresolved(text: string): string[] {
    const numbers = text.match(/\b[RP]\d\d?\b|§\d+(?:[a-z]\b|\.\d+)?|\b[Dd]ecision \d+/g) ?? []
    const paths = text.match(/(?<!\w\/)\bdocs\/[\w/-]+\.md/g) ?? []
    return [
      ...numbers.filter(cited => !targets.includes(cited.replace('§', 's').toLowerCase())),
      ...paths.filter(path => !existsSync(join(root, path)))
    ]
  }

  test('every rule, section, decision and page that a file cites exists', () => {
    const code = find('*.{ts,js,mjs}', `${folders}/**/*.{ts,mjs,sh}`, '{.ci,bin}/!(times)')
    const files = [...pages, ...code].filter(file => join(root, file) !== import.meta.filename)
    expect(files).toContain('packages/formats/src/errors.ts')
    expect(files.flatMap(file => unresolved(read(file)).map(cited => `${file} cites ${cited}`))).toEqual([])
  })

  test('a citation without a target is found', () => {
    const missing = ['R99', '§2z', '§17', 'decision 999', 'docs/nowhere.md']
    expect(unresolved(`R19, P1, §2a, Decision 1, docs/dependencies.md, ${missing.join(', ')}`)).toEqual(missing)
  })

  test('no two rules, sections or decisions have the same number', () => {
    expect(targets).toEqual([...new Set(targets)])
  })

  test('the indexes list every section and every decision', () => {
    for (const anchor of anchors.filter(each => /^s\d+$/.test(each)))
      expect(read('docs/internals/protocol/README.md')).toContain(`#${anchor})`)
    for (const name of decisions) expect(read('docs/internals/decisions/README.md')).toContain(`(${name})`)
  })
})

test('the table of phases has every phase, in order', () => {
  expect(read('docs/internals/phases.md').match(/(?<=^\| `)\w+/gm)).toEqual(versionPhases)
})

test('the architecture links to every package', () => {
  for (const manifest of find('packages/*/package.json'))
    expect(read('docs/internals/architecture.md')).toContain(manifest.replace('package.json', 'README.md'))
})

test('the README has at most 1,300 words, with its code and tables', () => {
  expect(read('README.md').trim().split(/\s+/).length).toBeLessThanOrEqual(1300)
})
