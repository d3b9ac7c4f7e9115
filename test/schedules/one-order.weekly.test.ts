import { describe } from 'vitest'
import { testRollOutOrder } from './one-order.js'

describe('among 200 peers', { timeout: 1_800_000 }, () => testRollOutOrder(200))
