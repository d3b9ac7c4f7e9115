import { describeMistakeDetection } from './table.js'

describeMistakeDetection('second')
