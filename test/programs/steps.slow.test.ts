import { expect, test } from 'vitest'
import { http } from '../fixtures/releases.js'
import { brittleStep, fast, offeredLine, startPeers, step, writeRelease } from './steps.js'

const options = { timeout: 300_000 }
const words = ['--http', '0']

test('a release that is repeated after a revert runs its step only where the data lacks it', options, async () => {
  const { author, peers, read } = await startPeers(['stable', 'stable'])
  const [first, away = first] = peers
  await author.succeed(`halt --local --data ${away.dataDirectory}`)
  await writeRelease(author, 'two', { '1-a': step })
  const line = `release two --migrations migrations ${fast}`
  await author.succeed(`${line} --no-wait`)
  await first.until('has the release', ({ floor }) => floor === 2)
  await author.succeed(`revert --on current ${fast} --no-wait`)
  await away.until('sees the revert', ({ peers, newest }) => newest === 3 && peers[0]?.floor === 3)
  await author.succeed(`resume --local --data ${away.dataDirectory}`)
  await first.until('sees the revert', ({ peers }) => peers[0]?.floor === 3)
  expect(await read()).toEqual(['one: 1-a/two', 'one:'])
  expect((await away.status()).peers[0]?.extraSteps).toEqual(['1-a'])

  await writeRelease(author, 'two', { '1-a': `${step}# mended\n` })
  expect(await author.fail(2, `release two ${fast}`)).toContain('add --migrations migrations, or --migrations none')
  const plan = await author.succeed(line)
  expect(plan).toContain('At peer-1, the data has already had the step 1-a')
  expect(plan).toContain('At peer-2, this release runs the step 1-a')
  expect(await read()).toEqual(['two: 1-a/two', 'two: 1-a/two'])
})

test('the repair of a promoted step runs the mended file, and only where the step has failed', options, async () => {
  const { author, peers, read } = await startPeers(['stable', 'beta'])
  await http(peers[0], '/odd', {})
  await writeRelease(author, 'beta', { '1-a': brittleStep })
  await author.succeed(`release beta --channel beta --migrations migrations ${fast}`)
  expect(await author.fail(1, `promote 2 stable ${fast}`)).toContain('step 1-a of version 3 failed')

  await writeRelease(author, 'mended', { '1-a': step })
  await author.succeed(`release mended ${fast}`)
  await writeRelease(author, 'next', { '1-a': step })
  await author.succeed(`release next --channel all ${fast}`)
  expect(await read()).toEqual(['next: odd 1-a/mended', 'next: 1-a/beta'])
  // These releases are all patches, so the callers of version 1 need no attention.
  expect((await peers[0].status()).needed[0]).toMatchObject({ version: 1, callersCount: 1, hasRunningContract: true })
})

test(
  "the release that joins a beta and a fix runs the other's step with its own files, however the folder is written",
  options,
  async () => {
    const { author, read } = await startPeers(['stable', 'beta'])
    await writeRelease(author, 'beta', { '1-a': step })
    await author.succeed(`release beta --channel beta --migrations migrations ${fast}`)
    await writeRelease(author, 'fix', { '2-b': step })
    await author.succeed(`release fix --migrations ./migrations/ ${fast}`)
    await writeRelease(author, 'final', { '1-a': step, '2-b': step, '10-c': step })
    await author.succeed(`release final --channel all ${fast}`)
    expect(await read()).toEqual(['final: 2-b/fix 1-a/final 10-c/final', 'final: 1-a/beta 2-b/final 10-c/final'])
  }
)

test('a failed beta, a fix, a repair and a promotion meet one refusal, whose command line works', options, async () => {
  const { author, peers, read } = await startPeers(['stable', 'stable', 'beta'])
  await http(peers[2]!, '/odd', {})
  await writeRelease(author, 'beta', { '1-a': brittleStep })
  await author.fail(1, `release beta --channel beta --migrations migrations ${fast}`)
  await writeRelease(author, 'fix')
  await author.succeed(`release fix ${fast}`)
  await writeRelease(author, 'mended', { '1-a': step })
  await author.succeed(`release mended --channel beta ${fast}`)

  const refusal = await author.fail(2, `promote 4 stable ${fast}`)
  expect(offeredLine(refusal)).toBe(`promote 4 stable ${fast} --reads 3`)
  expect(await author.succeed(offeredLine(refusal))).toContain('`migrations` changes from the default to "migrations"')
  expect(await read()).toEqual(['mended: 1-a/mended', 'mended: 1-a/mended', 'mended: odd 1-a/mended'])
})

test('rollbacks, old states and backups carry the record, so each of them gets a step once', options, async () => {
  const { author, peers, read } = await startPeers(['stable', 'stable'], '--ready / --migrations migrations', {
    '0-old': step
  })
  const [peer] = peers
  await author.succeed('peer backup one.tar.gz')
  await writeRelease(author, 'two', { '0-old': step, '1-a': step })
  await author.succeed('release two --yes --schedule eager --stable 1h --no-wait')
  await peer.until('is on trial', ({ running }) => running.version === 2)
  await author.succeed('halt 2 --yes')
  await peer.until('has rolled back', ({ running, peers }) => running.version === 1 && peers[0]?.running === 1)
  expect((await peer.status()).steps).toEqual(['0-old'])
  await author.succeed(`release two ${fast}`)
  expect(await read()).toEqual(['two: 1-a/two', 'two: 1-a/two'])

  await writeRelease(author, 'repair', { '0-old': step, '1-renamed': step })
  const refusal = await author.fail(2, `release repair --supersedes 2 ${fast} -- {node} main.mjs {data} {port}`)
  expect(refusal).toMatch(/2 questions[^]*1\. .*read the data of version 3[^]*2\. .*1-renamed has the code of 1-a/)
  expect(offeredLine(refusal)).toContain("--reads 3 --had 1-renamed=1-a -- '{node}' main.mjs")
  await author.succeed(offeredLine(refusal).replaceAll("'", ''))
  expect(await read()).toEqual(['repair: 1-a/two', 'repair: 1-a/two'])

  for (const each of peers) await each.until('sees the commit', status => status.peers[0]?.floor === 4)
  const newcomer = author.network.addPeer('newcomer')
  await newcomer.start({ words: [...words, '--allow-programs'] })
  await newcomer.until('serves', ({ served }) => served !== undefined)
  expect([await http(newcomer, '/'), (await newcomer.status()).steps]).toEqual(['repair:', ['0-old', '1-a']])
  for (const source of ['1', 'one.tar.gz']) {
    await peer.stop()
    await author.succeed(`peer restore ${source} --yes`)
    await peer.start({ words })
    await author.succeed('resume --local')
    await peer.until('has the repair', ({ floor }) => floor === 4)
    expect(await read()).toEqual(['repair: 1-renamed/repair', 'repair: 1-a/two'])
  }
})

test(
  'a step whose file is gone comes from the last release that has it, and a halt of a beta stops its promotion',
  options,
  async () => {
    const { author, peers, read } = await startPeers(['stable', 'beta'])
    await writeRelease(author, 'beta', { '2-a': step })
    await author.succeed(`release beta --channel beta --migrations migrations ${fast}`)
    await writeRelease(author, 'tidy', { '1-b': `${step}\n` })
    await author.succeed(offeredLine(await author.fail(2, `release tidy --channel beta ${fast}`)))
    const plan = await author.succeed(`promote 3 stable ${fast} --schedule manual --no-wait`)
    expect(plan).toContain('runs the step 2-a with the files of version 2')

    expect(await author.succeed('halt 2 --yes')).toContain('Version 4 also has the step 2-a, and is NOT halted')
    await peers[0].until('names the step', ({ problems }) => problems.join().includes('the data lacks the step 2-a'))
    await author.succeed('resume 2 --yes')
    expect(await author.succeed('halt 3 --yes')).toContain('Version 4 promotes version 3, so this halts it too')
    expect(await author.fail(2, 'peer approve 4')).toContain('version 4 is halted: it promotes version 3')
    expect(await author.succeed('resume 3 --yes')).toContain('until you run instar resume 4')
    await author.succeed('resume 4 --yes')
    await author.succeed('peer approve 4')
    await peers[0].until('has the promotion', ({ floor }) => floor === 4)
    expect(await read()).toEqual(['tidy: 2-a/beta 1-b/tidy', 'tidy: 2-a/beta 1-b/tidy'])
  }
)

test('--on-upgrade runs on new data and after the steps, but not at a restart or a revert', options, async () => {
  const { author, peers, read } = await startPeers(['stable'], '--ready / --on-upgrade ./tool\t{data}')
  await peers[0].stop()
  await peers[0].start({ words })
  const inNode = `#!/usr/bin/env node
const { appendFileSync, readFileSync } = require('node:fs')
appendFileSync(process.env.INSTAR_DATA + '/text', ' after-' + readFileSync(process.env.INSTAR_PREVIOUS + '/name'))`
  await writeRelease(author, 'two', { '1-a.cjs': inNode, '.gitkeep': '', 'shared/code': '' })
  await writeRelease(author, 'plain', { 'README.md': '' })
  const refusals = {
    'two --migrate ./tool': /--migrations <folder>.*--on-upgrade/,
    'two --migrations migrations --back exact': /peers would run the step 1-a.cjs/,
    'two --migrations two/migrations': /the release has no such folder/,
    'two --migrations ../one': /must be a folder inside the release/,
    'two --migrations migrations --had 1-a.cjs=7': /7 is neither an earlier step nor a version/,
    'plain --migrations migrations': /README.md is not an executable file/
  }
  for (const [line, message] of Object.entries(refusals))
    expect(await author.fail(2, `release ${line} ${fast}`)).toMatch(message)

  await author.succeed(`release two --migrations migrations ${fast}`)
  await author.succeed(`revert --on current ${fast}`)
  await author.succeed(`release one --on-upgrade none ${fast}`)
  expect(await read()).toEqual(['one: tool/one after-one tool/two'])
})

test(
  'asks before a step runs under a second name, on data that has always had it, or for code that lacks it',
  options,
  async () => {
    const { author, read } = await startPeers(['stable', 'beta'], '--ready /', { '0-old': `${step}# old\n` })
    const answer = async (line: string, answers: string): Promise<void> => {
      expect(offeredLine(await author.fail(2, `${line} ${fast}`))).toBe(`${line} ${fast} ${answers}`)
      await author.succeed(`${line} ${fast} ${answers}`)
    }
    const old = { '0-old': `${step}# old\n` }
    await writeRelease(author, 'beta', { ...old, '5-index': step })
    await answer('release beta --channel beta --migrations migrations', '--had 0-old=1')
    await writeRelease(author, 'hot', old)
    await answer('release hot --channel all', '--reads 2')
    expect(await read()).toEqual(['hot:', 'hot: 5-index/beta'])

    await writeRelease(author, 'backport', { ...old, '4-index': step })
    await answer('release backport --channel all', '--had 4-index=5-index')
    expect(await read()).toEqual(['backport: 4-index/backport', 'backport: 5-index/beta'])
  }
)

test('--on-upgrade runs at a revert to code that the peer has skipped', options, async () => {
  const { author, peers, read } = await startPeers(['stable', 'stable'], '--ready / --on-upgrade ./tool\t{data}')
  const [first, asked = first] = peers
  await author.succeed(`peer policy ask on --data ${asked.dataDirectory}`)
  for (const name of ['two', 'three']) {
    await writeRelease(author, name)
    await author.succeed(`release ${name} ${fast}`)
  }
  await author.succeed(`revert --on current ${fast}`)
  await asked.until('knows the revert', ({ newest }) => newest === 4)
  await author.succeed(`peer approve 4 --data ${asked.dataDirectory}`)
  await asked.until('has the revert', ({ floor }) => floor === 4)
  expect(await read()).toEqual(['two: tool/one tool/two tool/three', 'two: tool/one tool/two'])
})
