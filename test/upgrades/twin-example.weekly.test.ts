import { describe, test } from 'vitest'
import { expectRollback } from './twin-example.js'

describe('a twin', () => {
  test.each(['kill-all:before:rollingBack@2', 'kill-all:after:rollingBack@2'])(
    'rolls back by itself if its old class fails twice on trial, and keeps every acknowledged call (P2, R22): %s',
    expectRollback
  )
})
