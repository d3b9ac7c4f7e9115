// Shared set-up and helpers for the tests of faulty programs.

import type { LocalPeer, LocalPeerStartOptions } from '@instar/cli/testing'
import { afterAll, afterEach, beforeAll, expect } from 'vitest'
import { NotesCallers } from './notes/callers.js'
import { createNotesFixture } from './notes/stage.js'
import { hasUpgraded, recoverAsOperator } from './recover.js'
import { startConditions } from './stage.js'

export let notesFixture: Awaited<ReturnType<typeof createNotesFixture>>
export let peer: LocalPeer
export let callers: NotesCallers

/** Starts the notes service for all tests of a suite. After each test, asserts that exactly one process of it runs. */
export function useNotes(language: string): void {
  const results: string[] = []
  beforeAll(async () => {
    notesFixture = await createNotesFixture(language)
    peer = notesFixture.peer
  })
  afterEach(async ({ task }) => {
    const { notes, errors, longestMs } = callers
    results.push(`${task.name}: ${notes.size} notes, ${errors.length} errors, longest call ${Math.round(longestMs)} ms`)
    const running = await notesFixture.processes()
    await peer.stop()
    expect(running).toHaveLength(1)
    expect(await notesFixture.processes()).toEqual([])
  })
  afterAll(async () => {
    await notesFixture.network.stop()
    console.log(`${language}:\n${results.join('\n')}`)
  })
}

export async function beginTestCase(options?: LocalPeerStartOptions, start = notesFixture.restore): Promise<void> {
  callers = new NotesCallers(peer)
  await start(options)
  await peer.until('waits for its operator', startConditions.waiting)
  for (const version of [1, 2]) await callers.round(version)
}

export const upgradeUnderLoad = (fault?: () => Promise<unknown>) =>
  callers.during(async () => {
    await peer.control.approve(2)
    await fault?.()
    await recoverAsOperator(peer, hasUpgraded, 'the notes service')
  })
