import { execFileSync } from 'node:child_process'
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { createFolderWithFiles, repository, runScript } from './run-script.js'

const script = join(repository, 'scripts/long-record.mjs')
const vitest = [join(repository, 'node_modules/vitest/vitest.mjs'), 'run', '--globals', '--no-isolate']

/** Creates a clone with a test file for each of these bodies. Git ignores the file `mended`. */
async function createClone(
  bodies: Readonly<Record<string, string>> = {},
  files: Readonly<Record<string, string>> = {}
) {
  const head = `import fs from 'node:fs'\nconst isMended = fs.existsSync('mended')\n`
  const tests = Object.entries(bodies).map(([file, body]) => [file, `${head}test('it', () => { ${body} })`] as const)
  const folder = createFolderWithFiles({
    '.gitignore': '.cache\nnode_modules\nmended',
    source: 'one',
    'code.ts': 'export const url = "http://a" // The address.',
    'guide.md': 'one',
    'other.md': 'one',
    ...Object.fromEntries(tests),
    ...files
  })
  execFileSync('git', ['init', '--quiet'], { cwd: folder })
  const variables = { INSTAR_RECORD: '', INSTAR_SEED: '7', INSTAR_REQUIRE_TOOLS: '1' }
  const run = (args: readonly string[], changed = {}) => runScript(args, folder, { ...variables, ...changed })
  const ask = async (line: string, changed = {}) => (await run([script, ...line.split(' ')], changed)).output.trim()
  variables.INSTAR_RECORD = await ask('path drawn')
  return {
    ask,
    record: variables.INSTAR_RECORD,
    read: (file: string) => readFileSync(join(folder, file), 'utf8'),
    write: (file: string, text = '') => writeFileSync(join(folder, file), text),
    runTests: (...files: string[]) => run([...vitest, '--maxWorkers', '1', '--reporter', script, ...files]),
    verdict: () => run([script, 'verdict', ...Object.keys(bodies)])
  }
}

test('a second run needs only the files that have not passed, and the verdict covers both runs', async () => {
  const bodies = {
    'good.test.js': '',
    'bad.test.js': 'expect(isMended).toBe(true)',
    'unhandled.test.js': `if (!isMended) Promise.reject(new Error('unhandled')); return new Promise(setImmediate)`,
    'late.test.js': ''
  }
  const { ask, write, runTests, verdict, record } = await createClone(bodies)
  await runTests('good.test', 'bad.test', 'unhandled.test')
  expect(await verdict()).toEqual({
    code: 1,
    output: expect.stringMatching(
      /^failed: bad.*\nfailed: unhandled.*\nFAILED: 1 of 4 .* not finished: 1\. Repeat/
    ) as string
  })
  const pending = (await ask(`pending ${Object.keys(bodies).join(' ')}`)).split('\n')
  expect(pending).toEqual(['bad.test.js', 'unhandled.test.js', 'late.test.js'])
  expect(await ask('pending good.test.js', { INSTAR_SEED: '8' })).toBe('good.test.js')

  appendFileSync(record, '\n{"seed":"7","file":"torn')
  write('mended')
  await runTests(...pending)
  expect(await verdict()).toEqual({ code: 0, output: 'PASSED: 4 of 4 files have passed with seed 7.\n' })
})

test('a result does not count if the clone has changed during the run, and neither does the pass before it', async () => {
  const { runTests, verdict, write } = await createClone({
    'edits.test.js': `if (isMended) fs.writeFileSync('source', 'two')`
  })
  await runTests()
  expect(await verdict()).toMatchObject({ code: 0 })
  write('mended')
  expect(await runTests()).toMatchObject({ code: 0 })
  expect(await verdict()).toEqual({
    code: 1,
    output: expect.stringMatching(/^UNFINISHED: 0 of 1 .* has changed/) as string
  })
})

test('each content and mode has its own record, and so has a run that may skip tests', async () => {
  const { ask, write, record } = await createClone()
  write('mended')
  expect(await ask('path drawn')).toBe(record)
  expect(await ask('path large')).not.toBe(record)
  expect(await ask('path drawn', { INSTAR_REQUIRE_TOOLS: '0' })).not.toBe(record)
  write('source', 'two')
  expect(await ask('path drawn')).not.toBe(record)
})

test('an edit repeats only the files that it can affect', async () => {
  const bodies = {
    'plain.test.js': '',
    'reads.test.js': `fs.readFileSync('guide.md')`,
    'computes.test.js': `fs.readFileSync('other' + '.md')`
  }
  const { ask, read, write, runTests, record } = await createClone(bodies)
  const pending = () => ask(`pending ${Object.keys(bodies).join(' ')}`)
  await runTests()
  write('code.ts', '/** The address. */\nexport const url =\n  "http://a"')
  write('plain.test.js', `// See guide.md.\n${read('plain.test.js')}`)
  write('other.md', 'two')
  expect([await ask('path drawn'), await pending()]).toEqual([record, 'computes.test.js'])
  write('other.md', 'one')
  write('guide.md', 'two')
  write('plain.test.js', `${read('plain.test.js')}\ntest('more', () => {})`)
  expect(await pending()).toBe('plain.test.js\nreads.test.js\ncomputes.test.js')
  write('code.ts', 'export const url = "http://b"')
  expect(await ask('path drawn')).not.toBe(record)
})

test('an edit of a helper repeats the files that import it, unless code also names it as a path', async () => {
  const importing = (name: string) => `import { value } from './${name}.js'\ntest('it', () => expect(value).toBe(1))`
  const { ask, write, runTests, record } = await createClone(
    { 'starts.test.js': `fs.readFileSync('child.ts')` },
    {
      'helper.ts': 'export const value = 1',
      'child.ts': 'export const value = 1',
      'first.test.js': importing('helper'),
      'second.test.js': importing('child')
    }
  )
  await runTests()
  write('helper.ts', 'export const value = 2')
  expect(await ask('path drawn')).toBe(record)
  expect(await ask('pending first.test.js second.test.js starts.test.js')).toBe('first.test.js')
  write('child.ts', 'export const value = 2')
  expect(await ask('path drawn')).not.toBe(record)
})

test('a job continues in another clone of the same code, and no other clone takes its record', async () => {
  const bodies = { 'one.test.js': '', 'two.test.js': '' }
  const [first, second, other] = await Promise.all([createClone(bodies), createClone(bodies), createClone(bodies)])
  const file = join(createFolderWithFiles({}), 'record.jsonl')
  await first.ask('seed')
  await Promise.all([first.runTests('one.test'), second.runTests('two.test')])
  expect(await first.ask(`export ${file}`)).toContain('1 results with seed 7')
  await second.ask(`import ${file}`)
  expect([await second.ask('seed', { INSTAR_SEED: undefined }), (await second.verdict()).code]).toEqual(['7', 0])
  other.write('source', 'two')
  expect(await other.ask(`import ${file}`, { INSTAR_RECORD: await other.ask('path drawn') })).toContain(
    'belongs to other code'
  )
})

test('the job keeps its seed, also after a replay of one shard with another seed', async () => {
  const { ask } = await createClone()
  const nextSeed = () => ask('seed', { INSTAR_SEED: undefined })
  const first = await nextSeed()
  expect([await ask('seed kills'), await nextSeed()]).toEqual(['7', first])
  expect([await ask('seed'), await nextSeed()]).toEqual(['7', '7'])
})
