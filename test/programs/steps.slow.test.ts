import { expect, test } from 'vitest'
import { http } from '../fixtures/releases.js'
import { fast, offeredLine, startPeers, step, writeRelease } from './steps.js'

const options = { timeout: 300_000 }
const words = ['--http', '0']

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
