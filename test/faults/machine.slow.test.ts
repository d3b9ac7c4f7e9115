import { testCells } from './machine.js'

testCells('slow')
