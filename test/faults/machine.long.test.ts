import { declareMachineFaultTests } from './machine.js'

declareMachineFaultTests('slow')
