currency: DEV
