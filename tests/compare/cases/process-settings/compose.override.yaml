services:
  limited:
    environment: {WINNER: override}
