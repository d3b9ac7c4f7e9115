// These tests follow a service's data through upgrades and rollbacks, with real peers and HTTP callers.

import { afterEach, test } from 'vitest'
import { expectKeptAside, network } from './diary.js'

afterEach(() => network.stop())

test('a failed trial of a program with --back copy keeps its data until the operator deletes it, and status says where', () =>
  expectKeptAside('program'))
