currency: TEST
