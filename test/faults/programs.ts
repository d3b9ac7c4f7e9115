// Shared set-up and helpers for the tests of faulty programs.

import type { LocalPeer, StartOptions } from '@instar/local-network'
import { afterAll, afterEach, beforeAll, expect } from 'vitest'
import { NotesCallers } from './notes/callers.js'
import { createNotesStage } from './notes/stage.js'
import { hasUpgraded, recover } from './recover.js'
import { situations } from './stage.js'

export let stage: Awaited<ReturnType<typeof createNotesStage>>
export let peer: LocalPeer
export let callers: NotesCallers

/** Starts the notes service for all tests of a suite. After each test, asserts that exactly one process of it runs. */
export function useNotes(language: string): void {
  const results: string[] = []
  beforeAll(async () => {
    stage = await createNotesStage(language)
    peer = stage.peer
  })
  afterEach(async ({ task }) => {
    const { notes, errors, longestMs } = callers
    results.push(`${task.name}: ${notes.size} notes, ${errors.length} errors, longest call ${Math.round(longestMs)} ms`)
    const running = await stage.processes()
    await peer.stop()
    expect(running).toHaveLength(1)
    expect(await stage.processes()).toEqual([])
  })
  afterAll(async () => {
    await stage.network.stop()
    console.log(`${language}:\n${results.join('\n')}`)
  })
}

export async function begin(options?: StartOptions, start = stage.restore): Promise<void> {
  callers = new NotesCallers(peer)
  await start(options)
  await peer.until('waits for its operator', situations.waiting)
  for (const version of [1, 2]) await callers.round(version)
}

export const upgrade = (fault?: () => Promise<unknown>) =>
  callers.during(async () => {
    await peer.control.approve(2)
    await fault?.()
    await recover(peer, hasUpgraded, 'the notes service')
  })
