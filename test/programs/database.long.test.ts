import { test } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { upgradeAndRestore } from './database.js'

test('an own PostgreSQL database is rolled back despite a kill, and is part of a backup', needs('PostgreSQL'), () =>
  upgradeAndRestore(['after drop.schema'])
)
