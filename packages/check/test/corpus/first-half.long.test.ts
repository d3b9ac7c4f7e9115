import { describeMistakeDetection } from './table.js'

describeMistakeDetection('first')
