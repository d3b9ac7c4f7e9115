import { describe } from 'vitest'
import { testOneOrder } from './one-order.js'

describe('among 200 peers', { timeout: 1_800_000 }, () => testOneOrder(200))
