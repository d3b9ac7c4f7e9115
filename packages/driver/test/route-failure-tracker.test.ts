import { expect, it } from 'vitest'
import { RouteFailureTracker } from '../src/route-failure-tracker.js'

function beginTrial(acceptedBefore: number, failingBeforeRestart?: string): RouteFailureTracker {
  const tracker = new RouteFailureTracker()
  tracker.recordMessages('topic a', acceptedBefore, 0)
  tracker.beginPeriod(true, failingBeforeRestart)
  return tracker
}

it('holds a trial whose topic refuses most messages, although some upgraded nodes send valid ones', () => {
  const tracker = beginTrial(5)
  for (let second = 0; second < 10; second++) tracker.recordMessages('topic a', 1, 3)
  expect(tracker.refusing).toEqual(['topic a'])
})

it("recovers from a stranger's flood after 20 honest messages", () => {
  const tracker = beginTrial(5)
  tracker.recordMessages('topic a', 0, 1_000_000)
  tracker.recordMessages('topic a', 19, 0)
  expect(tracker.failing).toEqual(['topic a'])
  tracker.recordMessages('topic a', 1, 0)
  expect(tracker.failing).toEqual([])
})

it('does not blame a version for a topic that accepted nothing before', () => {
  const tracker = beginTrial(0)
  tracker.recordMessages('topic a', 0, 100)
  expect(tracker.failing).toEqual([])
})

it('recovers after a restart of the peer', () => {
  const tracker = beginTrial(0, 'topic a')
  tracker.recordMessages('topic a', 0, 1)
  expect(tracker.failing).toEqual(['topic a'])
  tracker.recordMessages('topic a', 1, 0)
  expect(tracker.failing).toEqual([])
})
