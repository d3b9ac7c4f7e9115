import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { eagerReleaseOptions, options, restartOptions, startPeers, writeRelease } from './steps.js'

test('--on-upgrade runs on new data and after the steps, but not at a restart or a revert', options, async () => {
  const { author, peers, read } = await startPeers(['stable'], '--ready / --on-upgrade ./tool\t{data}')
  await peers[0].stop()
  await peers[0].start({ words: restartOptions })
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
    expect(await author.fail(2, `release ${line} ${eagerReleaseOptions}`)).toMatch(message)

  await author.succeed(`release two --migrations migrations ${eagerReleaseOptions}`)
  await author.succeed(`revert --on current ${eagerReleaseOptions}`)
  await author.succeed(`release one --on-upgrade none ${eagerReleaseOptions}`)
  expect(await read()).toEqual(['one: tool/one after-one tool/two'])
})

test('a step that a kill has interrupted runs again on a kept volume only after a resume (R25)', options, async () => {
  const { author, peers, read } = await startPeers(['stable'], '--ready / --volume media:kept')
  const [peer] = peers
  const readRuns = () => readFile(join(peer.dataDirectory, 'volumes/media/data/runs'), 'utf8').catch(() => '')
  const hangsOnce = `#!/bin/sh
[ "$INSTAR_REHEARSAL" ] && exit
printf x >> "$INSTAR_MEDIA/runs"
[ "$(cat "$INSTAR_MEDIA/runs")" = xx ] || exec sleep 600`
  await writeRelease(author, 'two', { '1-a': hangsOnce })
  await author.succeed(`release two --migrations migrations --no-wait ${eagerReleaseOptions}`)
  await expect.poll(readRuns, { timeout: 120_000 }).toBe('x')
  await peer.kill()
  await peer.start({ words: restartOptions })

  const { problems } = await peer.until('serves', ({ served }) => served !== undefined)
  expect(problems.join()).toMatch(/another attempt repeats the steps.*instar resume --local 2/)
  expect([await read(), await readRuns()]).toEqual([['one:'], 'x'])
  await author.succeed('resume --local 2')
  await peer.until('commits', ({ versions }) => versions.at(-1)?.phase === 'committed')
  expect([await read(), await readRuns()]).toEqual([['two:'], 'xx'])
})
