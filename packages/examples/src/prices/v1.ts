import { defineProgram } from '@instar/simulator-runtime'
import { dollars } from './api.ts'

export default defineProgram(dollars, { files: 'v1', run: ['python3', 'prices.py', '{port}', '{members}'] })
