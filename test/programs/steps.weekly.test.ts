import { expect, test } from 'vitest'
import { fetchJson } from '../fixtures/releases.js'
import {
  brittleStepScript,
  eagerReleaseOptions,
  extractSuggestedCommand,
  options,
  restartOptions,
  startPeers,
  stepScript,
  writeRelease
} from './steps.js'

test('the repair of a promoted step runs the mended file, and only where the step has failed', options, async () => {
  const { author, peers, read } = await startPeers(['stable', 'beta'])
  await fetchJson(peers[0], '/odd', {})
  await writeRelease(author, 'beta', { '1-a': brittleStepScript })
  await author.succeed(`release beta --channel beta --migrations migrations ${eagerReleaseOptions}`)
  expect(await author.fail(1, `promote 2 stable ${eagerReleaseOptions}`)).toContain('step 1-a of version 3 failed')

  await writeRelease(author, 'mended', { '1-a': stepScript })
  await author.succeed(`release mended ${eagerReleaseOptions}`)
  await writeRelease(author, 'next', { '1-a': stepScript })
  await author.succeed(`release next --channel all ${eagerReleaseOptions}`)
  expect(await read()).toEqual(['next: odd 1-a/mended', 'next: 1-a/beta'])
  // These releases are all patches, so the callers of version 1 need no attention.
  expect((await peers[0].status()).needed[0]).toMatchObject({ version: 1, callersCount: 1, hasRunningContract: true })
})

test(
  'a step whose file is gone comes from the last release that has it, and a halt of a beta stops its promotion',
  options,
  async () => {
    const { author, peers, read } = await startPeers(['stable', 'beta'])
    await writeRelease(author, 'beta', { '2-a': stepScript })
    await author.succeed(`release beta --channel beta --migrations migrations ${eagerReleaseOptions}`)
    await writeRelease(author, 'tidy', { '1-b': `${stepScript}\n` })
    await author.succeed(
      extractSuggestedCommand(await author.fail(2, `release tidy --channel beta ${eagerReleaseOptions}`))
    )
    const plan = await author.succeed(`promote 3 stable ${eagerReleaseOptions} --schedule manual --no-wait`)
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

test('rollbacks, old states and backups carry the record, so each of them gets a step once', options, async () => {
  const { author, peers, read } = await startPeers(['stable', 'stable'], '--ready / --migrations migrations', {
    '0-old': stepScript
  })
  const [peer] = peers
  await author.succeed('peer backup one.tar.gz')
  await writeRelease(author, 'two', { '0-old': stepScript, '1-a': stepScript })
  await author.succeed('release two --yes --schedule eager --stable 1h --no-wait')
  await peer.until('is on trial', ({ running }) => running.version === 2)
  await author.succeed('halt 2 --yes')
  await peer.until('has rolled back', ({ running, peers }) => running.version === 1 && peers[0]?.running === 1)
  expect((await peer.status()).steps).toEqual(['0-old'])
  await author.succeed(`release two ${eagerReleaseOptions}`)
  expect(await read()).toEqual(['two: 1-a/two', 'two: 1-a/two'])

  await writeRelease(author, 'repair', { '0-old': stepScript, '1-renamed': stepScript })
  const refusal = await author.fail(
    2,
    `release repair --supersedes 2 ${eagerReleaseOptions} -- {node} main.mjs {data} {port}`
  )
  expect(refusal).toMatch(/2 questions[^]*1\. .*read the data of version 3[^]*2\. .*1-renamed has the code of 1-a/)
  expect(extractSuggestedCommand(refusal)).toContain("--reads 3 --had 1-renamed=1-a -- '{node}' main.mjs")
  await author.succeed(extractSuggestedCommand(refusal).replaceAll("'", ''))
  expect(await read()).toEqual(['repair: 1-a/two', 'repair: 1-a/two'])

  for (const each of peers) await each.until('sees the commit', status => status.peers[0]?.floor === 4)
  const newcomer = author.network.addPeer('newcomer')
  await newcomer.start({ words: [...restartOptions, '--allow-programs'] })
  await newcomer.until('serves', ({ served }) => served !== undefined)
  expect([await fetchJson(newcomer, '/'), (await newcomer.status()).steps]).toEqual(['repair:', ['0-old', '1-a']])
  for (const source of ['1', 'one.tar.gz']) {
    await peer.stop()
    await author.succeed(`peer restore ${source} --yes`)
    await peer.start({ words: restartOptions })
    await author.succeed('resume --local')
    await peer.until('has the repair', ({ floor }) => floor === 4)
    expect(await read()).toEqual(['repair: 1-renamed/repair', 'repair: 1-a/two'])
  }
})
