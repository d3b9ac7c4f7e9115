import { expect, test } from 'vitest'
import { http } from '../fixtures/releases.js'
import { brittleStep, fast, offeredLine, startPeers, step, writeRelease } from './steps.js'

const options = { timeout: 300_000 }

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
