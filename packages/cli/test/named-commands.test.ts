import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Command } from 'commander'
import { transformSync } from 'esbuild'
import { expect, test } from 'vitest'
import { createIo } from '../src/output/output.js'
import { createProcessIo } from '../src/process-io.js'
import { createCliProgram } from '../src/program.js'

const root = join(import.meta.dirname, '../../..')
const program: Command = await createCliProgram(createIo(createProcessIo()))

/** A command line ends at a quote, at punctuation, at `--`, or where the next one begins. */
const commandLine =
  /(?:(?<=[\s`'"(]|^)|bin\/)(?<!-u |[aA]n |[tT]he )instar ((?:--)?[a-z](?:(?![.,:] | -- |\binstar )[^`'"|;&()#$\n])*)/g

function exists(line: string): boolean {
  const words = line.replace(/[\\.,:\s]+$/, '').split(' ')
  let command: Command | undefined = program
  for (const word of words) {
    if (command.commands.length === 0 || !/^[a-z]/.test(word)) break
    command = command.commands.find(each => each.name() === word)
    if (command === undefined) return false
  }
  const flags = ['--help', ...[...program.options, ...command.options].map(each => each.long)]
  return words.flatMap(word => /^--[a-z-]+/.exec(word) ?? []).every(flag => flags.includes(flag))
}

const unknownIn = (text: string) =>
  [...text.matchAll(commandLine)].map(([, line]) => line!).filter(line => !exists(line))

test('every command and option that a message, a comment or a page names exists', () => {
  const files = globSync(['packages/*/src/**/*.ts', 'packages/*/README.md', 'docs/**/*.md', '*.md'], { cwd: root })
  expect(files.length).toBeGreaterThan(100)
  const unknown = files.flatMap(file =>
    unknownIn(readFileSync(join(root, file), 'utf8')).map(line => `${file}: instar ${line}`)
  )
  expect(unknown).toEqual([])
})

test('the search finds a wrong command, subcommand and option', () => {
  const text = 'Run instar gc. Then `instar upgrade hold 2`, instar halt 2 --local or (instar log --lines 3).'
  expect(unknownIn(text)).toEqual(['gc', 'upgrade hold 2', 'log --lines 3'])
})

test('no message cites a rule or a section by its number', () => {
  const cited = globSync('packages/*/src/**/*.ts', { cwd: root }).flatMap(file => {
    const { code } = transformSync(readFileSync(join(root, file), 'utf8'), {
      loader: 'ts',
      minifyWhitespace: true,
      charset: 'utf8'
    })
    // The core tags each closed gate with its rule. These tags never leave the peer.
    const texts = code.replace(/"[R§]\d+[a-z]?"/g, '')
    return (texts.match(/\bR\d\d?\b|§|\(P\d\)|\bv0\b/g) ?? []).map(found => `${file}: ${found}`)
  })
  expect(cited).toEqual([])
})
